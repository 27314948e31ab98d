//! Compares the logs of the servers that survive a disaster.

/// The position of a log's last entry. As in Raft's elections, the term counts before the index: a
/// deposed leader can have a long log that is missing committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LastEntry {
    term: u64,
    index: u64,
}

impl LastEntry {
    /// Finds the position in the output of `kvserver recover`.
    pub(crate) fn find_in(output: &str) -> Option<LastEntry> {
        let (index, rest) =
            output.split_once("last log entry is at index ")?.1.split_once(", term ")?;
        Some(LastEntry { term: rest.split_once('.')?.0.parse().ok()?, index: index.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::LastEntry;

    #[test]
    fn a_higher_term_beats_a_longer_log() {
        let parse_entry = |index, term| {
            let output =
                format!("Its last log entry is at index {index}, term {term}. Writes that");
            LastEntry::find_in(&output).expect("the output has a position")
        };
        assert!(parse_entry(90, 10) > parse_entry(700, 9));
        assert!(parse_entry(100, 10) > parse_entry(90, 10));
    }
}
