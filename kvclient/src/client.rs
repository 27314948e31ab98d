//! The client API for programs.
//!
//! The client numbers the operations and records when each one starts and ends, so the judge does
//! not have to rely on the student's clerk for that. The clerk does everything in between.

use crate::clerk::Clerk;
use crate::protocol::{KvCall, KvEnd, KvOutcome, Op, Request, Server};
use crate::remote::Remote;
use labrpc::schema::Event;
use labrpc::{Host, LocalBoxFuture};
use std::rc::Rc;

pub use crate::patience::{KvError, Patience};

/// A client of the key/value service. It runs one operation at a time.
pub struct KvClient {
    host: Rc<dyn Host>,
    clerk: Clerk,
    client_id: u32,
    last_op: u64,
    /// Whether a server has reported that it is ready. The first operation waits for that.
    has_found_server: bool,
}

impl KvClient {
    /// Starts a client with a connection to each server. The `client_id` must never have been used
    /// by another client. The clerk chooses which server to try first and where to fail over.
    pub fn start(
        host: Rc<dyn Host>,
        client_id: u32,
        servers: impl IntoIterator<Item = (Server, KvEnd)>,
        timeouts: Patience,
    ) -> KvClient {
        KvClient::start_after(host, client_id, 0, servers, timeouts)
    }

    /// Starts a client whose operation numbers continue after `last_op`. This allows a `client_id`
    /// to be reused, provided that its previous client has stopped and never used a higher number.
    pub fn start_after(
        host: Rc<dyn Host>,
        client_id: u32,
        last_op: u64,
        servers: impl IntoIterator<Item = (Server, KvEnd)>,
        timeouts: Patience,
    ) -> KvClient {
        let remote = |(to, end)| Remote::new(host.clone(), to, end);
        let servers = servers.into_iter().map(remote).collect();
        let clerk = Clerk::new(host.clone(), servers, timeouts);
        clerk.begin(client_id);
        KvClient { host, clerk, client_id, last_op, has_found_server: false }
    }

    /// Returns the value of a key, or an empty string if the key does not exist.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn get(&mut self, key: &str) -> Result<String, KvError> {
        let call = KvCall::Get { key: key.to_owned() };
        match self.operate(call.clone()).await? {
            KvOutcome::Value { value } => Ok(value),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    /// Sets a key to a value.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn put(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.write(KvCall::Put { key: key.to_owned(), value: value.to_owned() }).await
    }

    /// Appends to the value of a key.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn append(&mut self, key: &str, value: &str) -> Result<(), KvError> {
        self.write(KvCall::Append { key: key.to_owned(), value: value.to_owned() }).await
    }

    /// Deletes a key. Subsequent reads return an empty value.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn delete(&mut self, key: &str) -> Result<(), KvError> {
        self.write(KvCall::Delete { key: key.to_owned() }).await
    }

    /// Sets a key to `to` if its value is `from`. Returns whether it did.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn cas(&mut self, key: &str, from: &str, to: &str) -> Result<bool, KvError> {
        let call = KvCall::Cas { key: key.to_owned(), from: from.to_owned(), to: to.to_owned() };
        match self.operate(call.clone()).await? {
            KvOutcome::Swapped { swapped } => Ok(swapped),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    /// Returns the ID of the last operation. Before the first operation, the number is 0, or the
    /// `last_op` that the client was started with.
    pub fn last(&self) -> Op {
        Op { client_id: self.client_id, op_id: self.last_op }
    }

    /// Skips the wait for a ready server before the first operation, which has its own timeout. For
    /// callers that have just found one.
    #[doc(hidden)]
    pub fn assume_ready(&mut self) {
        self.has_found_server = true;
    }

    /// Stops the client.
    pub fn stop(self) {
        self.clerk.end(self.client_id);
    }

    async fn write(&mut self, call: KvCall) -> Result<(), KvError> {
        match self.operate(call.clone()).await? {
            KvOutcome::Done {} => Ok(()),
            other => Err(unexpected_outcome(&call, &other)),
        }
    }

    /// Runs one operation and records its start and end.
    ///
    /// # Errors
    /// Returns a [`KvError`] if the operation fails or times out.
    pub async fn operate(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        self.operate_boxed(call).await
    }

    /// An async function is compiled into the crate that awaits it. Boxing it here means that the
    /// clerk is optimised with this crate, and that an edit of the clerk does not rebuild the
    /// tests.
    fn operate_boxed(&mut self, call: KvCall) -> LocalBoxFuture<'_, Result<KvOutcome, KvError>> {
        Box::pin(self.execute(call))
    }

    async fn execute(&mut self, call: KvCall) -> Result<KvOutcome, KvError> {
        let op = Op { client_id: self.client_id, op_id: self.last_op + 1 };
        let request = Request { op, call };
        request.check_size()?;

        if !self.has_found_server {
            self.clerk.await_ready().await?;
            self.has_found_server = true;
        }

        self.last_op += 1;
        let recorder = self.host.recorder();
        recorder.record(Event::Invoke { op, call: Box::new(request.call.clone()) }, None, None);
        let result = self.clerk.operate(request).await;
        recorder.record(Event::Return { op, outcome: outcome(&result) }, None, None);
        result
    }
}

/// Returns the outcome that is recorded for an operation with this result.
pub(crate) fn outcome(result: &Result<KvOutcome, KvError>) -> KvOutcome {
    match result {
        Ok(outcome) => outcome.clone(),
        Err(KvError::NoQuorum { .. } | KvError::TooLarge(_)) => KvOutcome::Failed {},
        Err(KvError::Unknown { .. } | KvError::Nonsense { .. }) => KvOutcome::Unknown {},
    }
}

fn unexpected_outcome(call: &KvCall, actual: &KvOutcome) -> KvError {
    KvError::Nonsense { call: call.to_string(), got: actual.to_string() }
}
