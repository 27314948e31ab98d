//! What the kit provides: the workers' jobs, and the counters that the locks protect.

use labrpc::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

/// The jobs of one worker. Each job adds 1 to a counter.
pub struct Jobs {
    backend: Backend,
}

impl Jobs {
    pub(crate) fn new(backend: Backend) -> Jobs {
        Jobs { backend }
    }

    /// Waits for the next job, and returns its counter. Call it again once that counter has
    /// accepted a write.
    pub async fn next(&self) -> Counter {
        match (self.backend)(Request::NextJob).await {
            Response::Job(name) => Counter { backend: self.backend.clone(), name },
            other => unreachable!("the kit answered a request for a job with {other:?}"),
        }
    }
}

/// A number in a storage system that all workers share. It survives every crash, and can be reached
/// while the lock server cannot.
///
/// It knows nothing about locks. It only remembers the highest token of all reads and writes, and
/// rejects lower ones.
#[derive(Clone)]
pub struct Counter {
    backend: Backend,
    name: String,
}

/// The counter has seen a higher token. The call had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejected;

impl Counter {
    /// Returns its name, such as `a`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns its value.
    ///
    /// # Errors
    /// Returns an error if the counter has seen a higher token.
    pub async fn read(&self, token: u64) -> Result<u64, Rejected> {
        self.access(Request::Read { counter: self.name.clone(), token }).await
    }

    /// Sets its value. This takes between 200 ms and several minutes, and cannot be cancelled. The
    /// counter checks the token and changes the value at the end of that time.
    ///
    /// # Errors
    /// Returns an error if the counter has seen a higher token by then.
    pub async fn write(&self, token: u64, value: u64) -> Result<(), Rejected> {
        self.access(Request::Write { counter: self.name.clone(), token, value }).await?;
        Ok(())
    }

    async fn access(&self, request: Request) -> Result<u64, Rejected> {
        match (self.backend)(request).await {
            Response::Accepted(value) => Ok(value),
            Response::Rejected => Err(Rejected),
            other => unreachable!("the kit answered a read or a write with {other:?}"),
        }
    }
}

// The rest of this file connects jobs and counters to the tests, or to another process.

/// Performs the requests of [`Jobs`] and [`Counter`].
#[doc(hidden)]
pub type Backend = Rc<dyn Fn(Request) -> LocalBoxFuture<'static, Response>>;

#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    NextJob,
    Read { counter: String, token: u64 },
    Write { counter: String, token: u64, value: u64 },
}

#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    Job(String),
    /// The counter's value after the request.
    Accepted(u64),
    Rejected,
}

/// What the storage system keeps for a counter.
#[doc(hidden)]
#[derive(Clone, Copy, Default)]
pub struct Stored {
    pub value: u64,
    pub highest_token: u64,
}

impl Stored {
    /// Returns whether a read or a write with this token may go ahead, and remembers the token.
    pub fn admit(&mut self, token: u64) -> bool {
        self.highest_token = self.highest_token.max(token);
        token == self.highest_token
    }
}
