//! A transport-independent view of a call: a stream of requests and a stream of responses.

use crate::etcd::status::Status;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;

/// The messages from the caller.
pub(crate) trait RequestStream {
    /// Returns the next message, or `None` after the last one. This method is cancel-safe.
    fn next<M>(&mut self) -> impl Future<Output = Result<Option<M>, Status>>
    where
        M: Message + Default + DeserializeOwned;
}

/// The messages to the caller.
pub(crate) trait ResponseStream {
    /// Sends a message as soon as the caller is ready to receive it.
    ///
    /// # Errors
    /// Returns an error if the caller has disconnected.
    fn send(
        &mut self,
        answer: impl Message + Serialize + 'static,
    ) -> impl Future<Output = Result<(), Status>>;

    /// Sends several messages, together if the transport can.
    ///
    /// # Errors
    /// Returns an error if the caller has disconnected.
    fn send_all(
        &mut self,
        answers: Vec<impl Message + Serialize + 'static>,
    ) -> impl Future<Output = Result<(), Status>> {
        async {
            for answer in answers {
                self.send(answer).await?;
            }
            Ok(())
        }
    }

    /// Completes when the caller has disconnected.
    fn disconnected(&mut self) -> impl Future<Output = ()>;
}

/// Handles a unary call: one request, one response.
pub(crate) async fn unary<Req, Answer>(
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
    answer: impl AsyncFnOnce(Req) -> Result<Answer, Status>,
) -> Result<(), Status>
where
    Req: Message + Default + DeserializeOwned,
    Answer: Message + Serialize + 'static,
{
    let request = requests.next().await?.unwrap_or_default();
    responses.send(answer(request).await?).await
}

/// Like [`unary`], for long-running methods, which are cancelled when the caller disconnects.
pub(crate) async fn cancellable<Req, Answer>(
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
    answer: impl AsyncFnOnce(Req) -> Result<Answer, Status>,
) -> Result<(), Status>
where
    Req: Message + Default + DeserializeOwned,
    Answer: Message + Serialize + 'static,
{
    let request = requests.next().await?.unwrap_or_default();
    let answer = tokio::select! {
        answer = answer(request) => answer?,
        () = responses.disconnected() => return Ok(()),
    };
    responses.send(answer).await
}
