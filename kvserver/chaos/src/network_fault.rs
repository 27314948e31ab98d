//! Network faults: which links each one affects, how severe it is, and how it is described.

use crate::conditions::Conditions;
use crate::fault::Kind;
use std::time::Duration;

/// The network conditions caused by a fault.
#[derive(Debug, PartialEq)]
pub(crate) struct NetworkFault {
    /// The affected directed links between servers. The index after the last server represents the
    /// clients.
    pub(crate) links: Vec<(usize, usize)>,
    pub(crate) conditions: Conditions,
    pub(crate) text: String,
}

/// Maps a random draw to a number between `min` and `max`.
pub(crate) fn map_to_range(draw: u64, min: u64, max: u64) -> u64 {
    min + draw / 7 % (max - min)
}

impl NetworkFault {
    /// Returns the conditions caused by a fault that affects the server `victim`. Empty for other
    /// kinds of faults.
    pub(crate) fn new(kind: Kind, draw: u64, victim: usize, names: &[String]) -> NetworkFault {
        let servers = names.len();
        let name_of = |server: usize| &*names[server];
        let pick_other = |draw: u64| (victim + 1 + draw as usize % (servers - 1)) % servers;
        let others = || (0..servers).filter(move |other| *other != victim);
        let all_links =
            || (0..servers).flat_map(move |source| (0..servers).map(move |other| (source, other)));
        let outgoing = |other| (victim, other);
        let incoming = |other| (other, victim);
        let cut = Conditions { cut: true, ..Conditions::default() };
        let (links, conditions, text) = match kind {
            Kind::Vanish => {
                let peers = others().chain([servers]);
                let links = peers.flat_map(|other| [outgoing(other), incoming(other)]).collect();
                (links, cut, format!("disconnect {}'s host", name_of(victim)))
            }
            // Both servers can still reach the rest of the cluster, so the servers may disagree
            // about who is alive.
            Kind::Cut if draw % 4 == 1 => {
                let other = pick_other(draw / 4);
                let text =
                    format!("cut the link between {} and {}", name_of(victim), name_of(other));
                (vec![outgoing(other), incoming(other)], cut, text)
            }
            Kind::Cut => {
                let mut group = vec![victim];
                // With five servers, two can be cut off together.
                if draw.is_multiple_of(2) && servers > 3 {
                    group.push(pick_other(draw / 2));
                }
                let crosses_cut = |(source, other): &(usize, usize)| {
                    group.contains(source) != group.contains(other)
                };
                let names: Vec<&str> = group.iter().copied().map(name_of).collect();
                (
                    all_links().filter(crosses_cut).collect(),
                    cut,
                    format!("cut off {}", names.join(" and ")),
                )
            }
            Kind::OneWay if draw.is_multiple_of(2) => (
                others().map(outgoing).collect(),
                cut,
                format!("drop all messages from {}", name_of(victim)),
            ),
            Kind::OneWay => (
                others().map(incoming).collect(),
                cut,
                format!("drop all messages to {}", name_of(victim)),
            ),
            Kind::Delay => {
                let delay = map_to_range(draw, 5, 150);
                let ms = Duration::from_millis;
                let conditions =
                    Conditions { delay: ms(delay), jitter: ms(delay / 2), ..Conditions::default() };
                (all_links().collect(), conditions, format!("delay all messages by {delay} ms"))
            }
            Kind::Loss => {
                let loss_per_mille = map_to_range(draw, 20, 300);
                let conditions =
                    Conditions { lost: loss_per_mille as u32, ..Conditions::default() };
                (
                    all_links().collect(),
                    conditions,
                    format!("drop {}% of all packets", loss_per_mille / 10),
                )
            }
            Kind::SlowLine => {
                let kilobytes = map_to_range(draw, 2, 50);
                let conditions = Conditions {
                    bytes_per_second: kilobytes as u32 * 1000,
                    ..Conditions::default()
                };
                let links = others().flat_map(|other| [outgoing(other), incoming(other)]).collect();
                (links, conditions, format!("limit {} to {kilobytes} kB/s", name_of(victim)))
            }
            _ => (Vec::new(), Conditions::default(), String::new()),
        };
        NetworkFault { links, conditions, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_reach_a_cut_off_server_but_not_a_disconnected_one() {
        let links = |kind| {
            let mut links =
                NetworkFault::new(kind, 3, 1, &["s1", "s2", "s3"].map(str::to_owned)).links;
            links.sort_unstable();
            links
        };
        assert_eq!(links(Kind::Cut), [(0, 1), (1, 0), (1, 2), (2, 1)]);
        assert_eq!(links(Kind::Vanish), [(0, 1), (1, 0), (1, 2), (1, 3), (2, 1), (3, 1)]);
        assert_eq!(links(Kind::Kill), []);
    }
}
