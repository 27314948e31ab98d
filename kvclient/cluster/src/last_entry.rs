//! The end of a server's log, as `kvserver recover` prints it and as its callers read it.

use std::fmt;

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

#[cfg(test)]
mod tests {
    use super::LastEntry;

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
