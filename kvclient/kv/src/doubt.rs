//! Remembers whether any attempt of an administrative command may have taken effect. The error of
//! the last attempt does not cover the earlier ones.

use crate::Failure;
use kv_cluster::NodeClient;
use kv_cluster::protocol::NodeError;
use labrpc::context;
use std::cell::Cell;
use tarpc::client::RpcError;

/// The attempts of one command.
#[derive(Default)]
pub(crate) struct Doubt {
    /// The attempts that have no outcome, including those that are still waiting.
    unconfirmed: Cell<u32>,
    /// Whether a server has reported that the change is made or in progress.
    has_started: Cell<bool>,
}

impl Doubt {
    /// Makes one attempt.
    pub(crate) async fn track<T>(
        &self,
        node: &NodeClient,
        request: impl Future<Output = Result<Result<T, NodeError>, RpcError>>,
    ) -> Result<Result<T, NodeError>, RpcError> {
        // Connect first, so that a silent server does not put the outcome in doubt.
        node.status(context()).await?;
        self.unconfirmed.set(self.unconfirmed.get() + 1);
        let response = request.await;
        match &response {
            Ok(Ok(_) | Err(NodeError::UnderWay)) => self.has_started.set(true),
            Ok(Err(NodeError::Unknown)) => return response,
            // Only a refusal, or an error while sending, proves that nothing was started.
            Ok(Err(_)) | Err(RpcError::Send(_)) => {}
            Err(_) => return response,
        }
        self.unconfirmed.set(self.unconfirmed.get() - 1);
        response
    }

    /// Corrects a failure that would deny what an earlier attempt may have done. `change` names
    /// that, and `advice` says how to find out.
    pub(crate) fn explain(&self, failure: Failure, change: &str, advice: &str) -> Failure {
        let is_unconfirmed = self.unconfirmed.get() > 0;
        match failure {
            Failure::Cluster(_) if is_unconfirmed || self.has_started.get() => {
                Failure::Cluster(format!(
                    "no server confirmed it in time, so the outcome of {change} is unknown. {advice}"
                ))
            }
            Failure::Usage(reason) if is_unconfirmed => Failure::Usage(format!(
                "{reason}. An earlier attempt was not confirmed, and may have been applied. {advice}"
            )),
            failure => failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_refusal_does_not_deny_an_earlier_attempt() {
        let refusal = || Failure::Cluster(NodeError::NoLeader.to_string());
        let invalid = || Failure::Usage("nothing was changed".to_owned());
        for (unconfirmed, has_started, failure, expected) in [
            (0, false, refusal(), "retry it"),
            (1, false, refusal(), "is unknown. Check"),
            (0, true, refusal(), "is unknown. Check"),
            (0, true, invalid(), "nothing was changed"),
            (1, false, invalid(), "may have been applied. Check"),
        ] {
            let doubt = Doubt { unconfirmed: unconfirmed.into(), has_started: has_started.into() };
            let message = doubt.explain(failure, "the change", "Check").to_string();
            assert!(message.ends_with(expected), "{message}");
        }
    }
}
