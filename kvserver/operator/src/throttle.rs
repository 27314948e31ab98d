//! Notes how long an overloaded API server asks the operator to wait. The Kubernetes client's errors
//! omit the header `Retry-After`, so it is read here, below the client.

use http::header::RETRY_AFTER;
use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tower_service::Service;

/// The status code with which the API server throttles a client.
pub(crate) const TOO_MANY_REQUESTS: u16 = 429;
/// The limits of the pause. The lower one also applies if the API server names none.
const MIN_PAUSE_SECONDS: u64 = 1;
const MAX_PAUSE_SECONDS: u64 = 60;

/// Whether a status code asks the client to repeat its request later.
pub(crate) fn is_overload(code: u16) -> bool {
    matches!(code, TOO_MANY_REQUESTS | 503 | 504)
}

/// Passes requests on to the API server. Clones share their pause, so it holds for all clusters.
#[derive(Clone)]
pub(crate) struct Throttle {
    client: Client,
    resume_at: Arc<watch::Sender<Instant>>,
}

impl Throttle {
    pub(crate) fn new(client: Client) -> Throttle {
        Throttle { client, resume_at: Arc::new(watch::Sender::new(Instant::now())) }
    }

    /// Returns the earliest time for the next request.
    pub(crate) fn resume_at(&self) -> Instant {
        *self.resume_at.borrow()
    }

    async fn send(self, request: Request<Body>) -> kube::Result<Response<Body>> {
        let response = self.client.send(request).await?;
        if is_overload(response.status().as_u16()) {
            let header = response.headers().get(RETRY_AFTER);
            let seconds = header.and_then(|header| header.to_str().ok()?.parse::<u64>().ok());
            let seconds = seconds.unwrap_or(0).clamp(MIN_PAUSE_SECONDS, MAX_PAUSE_SECONDS);
            let end = Instant::now() + Duration::from_secs(seconds);
            self.resume_at.send_modify(|resume_at| *resume_at = end.max(*resume_at));
        }
        Ok(response)
    }
}

impl Service<Request<Body>> for Throttle {
    type Response = Response<Body>;
    type Error = kube::Error;
    type Future = Pin<Box<dyn Future<Output = kube::Result<Response<Body>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<kube::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}
