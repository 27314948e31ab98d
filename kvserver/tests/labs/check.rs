//! Checks on operation results, and their failure messages.

use kvclient::KvError;
use kvclient::protocol::{KvOutcome, Refusal, Response};
use scenario::{Expectation, ScenarioResult, unmet};

/// Returns the result of an operation that was expected to succeed.
pub fn ok<T>(what: &str, result: Result<T, KvError>) -> Result<T, Expectation> {
    result.map_err(|why| {
        unmet(
            "the course's design",
            format!("`{what}` failed: {why}."),
            "It should have succeeded: a quorum of servers was available, and the client had enough time.",
            Vec::new(),
        )
    })
}

/// Checks the value that a get returned.
pub(crate) fn check_value(what: &str, got: &str, wanted: &str) -> ScenarioResult {
    if got == wanted {
        return Ok(());
    }
    Err(unmet(
        "the course's design",
        format!("`{what}` returned {}.", quote_truncated(got)),
        format!("It should have returned {}; nothing else has been written since.", quote_truncated(wanted)),
        Vec::new(),
    )
    .losing_data())
}

/// Describes a response, for a sentence such as "`put a 1` was …".
pub(crate) fn describe(response: Option<&Response>) -> String {
    match response {
        None => "not answered".to_owned(),
        Some(Response::Done(KvOutcome::Value { value })) => {
            format!("executed and returned {}", quote_truncated(value))
        }
        Some(Response::Done(outcome)) => format!("executed with the outcome {outcome}"),
        Some(Response::Refused { why, taken }) => {
            let why = match why {
                Refusal::NoQuorum => "because there is no quorum",
                Refusal::Busy => "because too many requests are waiting",
                Refusal::NotCoordinator => "by a server that is not the coordinator",
            };
            format!("refused {why}{}", if *taken { ", but may still be executed" } else { "" })
        }
    }
}

/// Quotes a value. A long value is truncated at the front, because its end was written last.
fn quote_truncated(value: &str) -> String {
    const MAX_CHARS: usize = 60;
    let begin = value.char_indices().rev().nth(MAX_CHARS).map_or(0, |(at, _)| at);
    if begin == 0 {
        format!("{value:?}")
    } else {
        format!("… {:?} ({} bytes)", &value[begin..], value.len())
    }
}
