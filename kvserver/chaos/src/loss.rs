//! Disk loss: which disks are lost, how their servers come back, and what the other servers do in
//! the meantime.
//!
//! A server that lost its disk has forgotten what it acknowledged. It must not answer any request
//! under its old ID, so it rejoins the way an operator would set it up: under a new ID that
//! replaces the old one. If a majority has lost its disks, no server can come back on its own.

use crate::fault::Kind;

/// An action applied to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Kill,
    Start,
    Pause,
    Resume,
    /// Kill the server and erase its disk.
    EraseDisk,
    /// Copy the server's folder.
    Copy,
    /// Kill the server, and replace its folder with the copy.
    RestoreCopy,
}

/// The steps of a disk loss: when they happen, in thousandths of the fault's duration, and which
/// servers they affect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskLoss {
    pub(crate) steps: Vec<(u64, Action, usize)>,
    pub(crate) text: String,
}

/// Returns one step per server, all with the same action and time.
fn steps_at(at: u64, action: Action, slots: &[usize]) -> Vec<(u64, Action, usize)> {
    slots.iter().map(|slot| (at, action, *slot)).collect()
}

impl DiskLoss {
    /// Returns the steps of a fault that affects the server `first` and possibly the ones after it.
    /// Empty for other kinds of faults.
    pub(crate) fn new(kind: Kind, draw: u64, first: usize, names: &[String]) -> DiskLoss {
        if kind == Kind::OutdatedCopy {
            let steps = vec![
                (0, Action::Copy, first),
                (600, Action::RestoreCopy, first),
                (600, Action::Start, first),
            ];
            return DiskLoss {
                steps,
                text: format!("roll back {}'s disk to an older state", names[first]),
            };
        }
        let servers = names.len();
        // If more disks were lost, the remaining servers would not be a majority.
        let minority = (servers - 1) / 2;
        let (min_lost, max_lost) = match kind {
            Kind::LostDisk => (1, minority),
            Kind::LostMajority => (minority + 1, servers - 1),
            _ => return DiskLoss::default(),
        };
        let mut rest = draw as usize;
        let mut choose = |count: usize| {
            let chosen = rest % count;
            rest /= count;
            chosen
        };
        let slots: Vec<usize> = (0..servers).map(|next| (first + next) % servers).collect();
        let (lost, others) = slots.split_at(min_lost + choose(max_lost - min_lost + 1));
        let spacing = if choose(2) == 1 { 500 / lost.len() as u64 } else { 0 };
        let restarts =
            (0..).zip(lost).map(|(number, slot)| (200 + spacing * number, Action::Start, *slot));
        let (other_steps, others_text) = match choose(4) {
            0 => (vec![], ""),
            1 => (
                [steps_at(50, Action::Kill, others), steps_at(800, Action::Start, others)].concat(),
                "stopped meanwhile",
            ),
            2 => (
                [steps_at(600, Action::Kill, others), steps_at(600, Action::Start, others)]
                    .concat(),
                "restarted meanwhile",
            ),
            // This way, the servers that lose their disks may have acknowledged entries that the
            // others never received.
            _ => (
                [steps_at(0, Action::Pause, others), steps_at(150, Action::Resume, others)]
                    .concat(),
                "paused before",
            ),
        };
        let mut steps: Vec<_> = steps_at(100, Action::EraseDisk, lost)
            .into_iter()
            .chain(restarts)
            .chain(other_steps)
            .collect();
        steps.sort_by_key(|(at, ..)| *at);

        let join_names = |slots: &[usize]| {
            slots.iter().map(|slot| names[*slot].as_str()).collect::<Vec<_>>().join(" and ")
        };
        let mut text = match lost.len() {
            1 => format!("erase {}'s disk and restart it empty", join_names(lost)),
            _ => format!("erase the disks of {} and restart them empty", join_names(lost)),
        };
        if spacing > 0 && lost.len() > 1 {
            text += ", one at a time";
        }
        if !others_text.is_empty() {
            text += &format!("; {} {others_text}", join_names(others));
        }
        DiskLoss { steps, text }
    }

    /// Returns the servers whose disks are lost.
    pub(crate) fn lost_servers(&self) -> Vec<usize> {
        self.steps
            .iter()
            .filter(|(_, action, _)| matches!(action, Action::EraseDisk | Action::RestoreCopy))
            .map(|(.., slot)| *slot)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_minority_loses_disks_unless_requested_and_all_servers_return() {
        for (servers, draw) in
            [3, 4, 5, 9].into_iter().flat_map(|servers| (0..200).map(move |draw| (servers, draw)))
        {
            let names: Vec<String> = (1..=servers).map(|server| format!("s{server}")).collect();
            let count_lost = |kind| DiskLoss::new(kind, draw, 1, &names).lost_servers().len();
            assert!(
                (1..servers).contains(&count_lost(Kind::LostDisk))
                    && (servers - count_lost(Kind::LostDisk)) * 2 > servers
            );
            assert!(
                count_lost(Kind::LostMajority) < servers
                    && (servers - count_lost(Kind::LostMajority)) * 2 <= servers
            );
            let DiskLoss { steps, text } = DiskLoss::new(Kind::LostMajority, draw, 1, &names);
            for slot in 0..servers {
                let last_action = steps
                    .iter()
                    .rfind(|(.., target)| *target == slot)
                    .map(|(_, action, _)| *action);
                assert!(
                    matches!(last_action, None | Some(Action::Start | Action::Resume)),
                    "{text}: {steps:?}"
                );
            }
        }
    }
}
