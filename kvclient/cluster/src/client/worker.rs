//! The thread that owns a client's connections, because they and their futures are not `Send`.

use super::error::{Cause, Error};
use crate::cluster::Options;
use crate::protocol::{NodeClient, StoreResult};
use crate::store_client::StoreClient;
use std::io;
use std::rc::Rc;
use tarpc::client::RpcError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

type Job = Box<dyn FnOnce(Rc<StoreClient>) + Send>;

/// A handle to the thread, which ends when the last handle is dropped.
#[derive(Clone, Debug)]
pub(super) struct Worker {
    /// Needs no bound: each job has a caller that waits for it.
    jobs: mpsc::UnboundedSender<Job>,
}

impl Worker {
    pub(super) async fn start(servers: Vec<String>, options: Options) -> io::Result<Worker> {
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        let (failure, started) = oneshot::channel();
        std::thread::Builder::new().name("kv-client".to_owned()).spawn(move || {
            // The caller's task must never own the runtime: dropping it there would panic.
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => LocalSet::new().block_on(&runtime, async {
                    drop(failure);
                    let store = Rc::new(StoreClient::new(servers, options));
                    while let Some(job) = queue.recv().await {
                        job(store.clone());
                    }
                }),
                Err(error) => drop(failure.send(error)),
            }
        })?;
        match started.await {
            Ok(error) => Err(error),
            Err(_) => Ok(Worker { jobs }),
        }
    }

    /// Starts a task on the thread. Dropping the receiver of its result cancels it.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        task: impl AsyncFnOnce(&StoreClient) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (mut sender, receiver) = oneshot::channel();
        let job = move |store: Rc<StoreClient>| {
            spawn_local(async move {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    result = task(&store) => drop(sender.send(result)),
                }
            });
        };
        // If the thread is gone, the receiver reports that.
        let _ = self.jobs.send(Box::new(job));
        receiver
    }

    /// Runs a task that writes nothing.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        task: impl AsyncFnOnce(&StoreClient) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.spawn(task).await.unwrap_or_else(|_| Err(task_failed()))
    }
}

/// Returns the error for a task that has ended without a result.
pub(super) fn task_failed() -> Error {
    Cause::Unavailable("the client's task has panicked; connect again".to_owned()).into()
}

/// Like [`StoreClient::ask`], but keeps the type of a refusal.
pub(super) async fn ask<T>(
    store: &StoreClient,
    request: impl AsyncFn(&NodeClient) -> Result<StoreResult<T>, RpcError>,
) -> Result<T, Error> {
    store.try_ask(request).await?.map_err(Error::refused)
}
