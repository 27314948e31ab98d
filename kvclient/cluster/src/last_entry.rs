//! The end of a server's log, by which the survivors of a lost majority are ranked. `kvserver
//! recover` and the health checks of a server without a leader print it, and programs read it there.

use std::fmt;

/// How a person chooses the server to recover from. Every message that leaves that choice ends with
/// this.
pub const RECOVERY_ADVICE: &str = "stop every server that still has its data, and run `kvserver \
    recover` with its settings, which prints its last log entry. Use the server whose last entry \
    has the highest term, and then the highest index";

const BEFORE_INDEX: &str = "last log entry is at index ";
const BEFORE_TERM: &str = ", term ";

/// The position of a log's last entry. As in Raft's elections, the term counts before the index: a
/// deposed leader can have a long log that is missing committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastEntry {
    /// The entry's term.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

impl fmt::Display for LastEntry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{BEFORE_INDEX}{}{BEFORE_TERM}{}.", self.index, self.term)
    }
}

impl LastEntry {
    /// Finds a printed position in a longer text.
    pub fn find_in(output: &str) -> Option<LastEntry> {
        let (index, rest) = output.split_once(BEFORE_INDEX)?.1.split_once(BEFORE_TERM)?;
        Some(LastEntry { term: rest.split_once('.')?.0.parse().ok()?, index: index.parse().ok()? })
    }
}

/// Returns the survivor with the most up-to-date log; among equals, the first. Returns `None` if
/// there are several and the log of one is unknown, because that one may have writes that the others
/// lack.
pub fn best_survivor<T>(survivors: impl IntoIterator<Item = (T, Option<LastEntry>)>) -> Option<T> {
    let survivors = Vec::from_iter(survivors);
    if survivors.len() > 1 && survivors.iter().any(|(_, entry)| entry.is_none()) {
        return None;
    }
    let (best, _) = survivors.into_iter().rev().max_by_key(|(_, entry)| *entry)?;
    Some(best)
}

#[cfg(test)]
mod tests {
    use super::{LastEntry, best_survivor};

    #[test]
    fn survivors_are_ranked_by_term_and_index_or_not_at_all() {
        let log = |term, index| Some(LastEntry { term, index });
        for (logs, best) in [
            (&[log(2, 5), log(2, 15)][..], Some(1)),
            (&[log(2, 700), log(3, 90), log(1, 900)], Some(1)),
            (&[log(2, 5), log(2, 5)], Some(0)),
            (&[log(2, 5), None], None),
            (&[None], Some(0)),
            (&[], None),
        ] {
            assert_eq!(best_survivor(logs.iter().copied().enumerate()), best, "{logs:?}");
        }
    }

    #[test]
    fn a_higher_term_beats_a_longer_log() {
        let parse_entry = |index, term| {
            let output = format!("Its {} Writes that", LastEntry { term, index });
            LastEntry::find_in(&output).expect("the output has a position")
        };
        assert!(parse_entry(90, 10) > parse_entry(700, 9));
        assert!(parse_entry(100, 10) > parse_entry(90, 10));
    }
}
