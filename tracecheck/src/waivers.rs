//! Waivers: the rules from which another Raft differs on purpose, named by an option or a header.

use serde::Deserialize;
use tracecheck_judge::{RuleInfo, UnknownRule, rule};
use tracecheck_schema::Header;

#[derive(Debug, thiserror::Error)]
pub(crate) enum WaiverError {
    #[error(transparent)]
    Unknown(#[from] UnknownRule),
    #[error("cannot waive {0}: it checks the trace itself, and every other rule relies on it")]
    Integrity(&'static str),
    #[error("cannot waive rules for a trace that raftlab recorded; remove the waiver")]
    OwnTrace,
    #[error("`waive` must be a list of rule IDs, such as [\"M1\"]")]
    NotAList,
}

/// Returns the rule with this ID, if it can be waived.
pub(crate) fn parse(id: &str) -> Result<&'static RuleInfo, WaiverError> {
    let id = id.trim().to_ascii_uppercase();
    let rule = rule(&id).ok_or(UnknownRule { id })?;
    if rule.id.starts_with('T') { Err(WaiverError::Integrity(rule.id)) } else { Ok(rule) }
}

/// Refuses waivers for the kit's own traces, whose verdicts must be those of the tests.
pub(crate) fn check_allowed(header: &Header, rules: &[&RuleInfo]) -> Result<(), WaiverError> {
    if header.is_from_kit() && !rules.is_empty() { Err(WaiverError::OwnTrace) } else { Ok(()) }
}

/// Returns the rules that a header waives. `line` is its text.
pub(crate) fn read(header: &Header, line: &str) -> Result<Vec<&'static RuleInfo>, WaiverError> {
    #[derive(Deserialize)]
    struct Declaration {
        waive: Option<Vec<String>>,
    }

    let Declaration { waive } = serde_json::from_str(line).map_err(|_| WaiverError::NotAList)?;
    let rules = waive.iter().flatten().map(|id| parse(id)).collect::<Result<Vec<_>, _>>()?;
    check_allowed(header, &rules)?;
    Ok(rules)
}
