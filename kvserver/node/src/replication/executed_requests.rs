//! Executes each request at most once, even if the log contains it several times.
//!
//! The server that accepts a request assigns it a number, and proposes it again if it gets no
//! response. The same server responds to the client when it executes the first of those entries.
//! Results therefore do not need to be stored, only the numbers of in-flight requests.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The ID of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The server that accepted it.
    pub server: u8,
    /// That server's run number; later runs have higher numbers.
    pub start: u64,
    /// The request's number within the run: 1, 2, 3 …
    pub number: u64,
    /// All requests with lower numbers have been answered and are never proposed again.
    pub answered_below: u64,
}

/// The requests that have been executed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutedRequests(BTreeMap<u8, ExecutedNumbers>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ExecutedNumbers {
    start: u64,
    /// Requests with lower numbers are never proposed again.
    answered_below: u64,
    /// The executed requests with higher numbers.
    numbers: BTreeSet<u64>,
}

impl ExecutedRequests {
    /// Records a request as executed. Returns whether this is its first execution. Requests from an
    /// earlier run of a server are refused: no client is waiting for them, and they may already
    /// have been executed.
    pub fn record_if_new(&mut self, id: &RequestId) -> bool {
        let executed = self.0.entry(id.server).or_default();
        if id.start < executed.start {
            return false;
        }

        // Forget the requests of earlier runs, and those that have been answered.
        if id.start > executed.start {
            *executed = ExecutedNumbers { start: id.start, ..ExecutedNumbers::default() };
        }
        if id.answered_below > executed.answered_below {
            executed.answered_below = id.answered_below;
            while executed.numbers.first().is_some_and(|first| *first < executed.answered_below) {
                executed.numbers.pop_first();
            }
        }

        // Refuse a late copy of a request that has been answered.
        if id.number < executed.answered_below {
            return false;
        }
        executed.numbers.insert(id.number)
    }

    /// Returns the latest run of `server` that had a request executed, or 0 if there is none.
    pub fn last_incarnation(&self, server: u8) -> u64 {
        self.0.get(&server).map_or(0, |executed| executed.start)
    }

    /// Whether a request from the server's latest run was executed. Valid only until the request
    /// has been answered.
    pub fn was_executed(&self, server: u8, number: u64) -> bool {
        self.0.get(&server).is_some_and(|executed| executed.numbers.contains(&number))
    }

    /// Returns the number of stored request numbers.
    pub fn len(&self) -> usize {
        self.0.values().map(|executed| executed.numbers.len()).sum()
    }

    /// Whether no request numbers are stored.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
