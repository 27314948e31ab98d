//! `kv cluster rotate-ca`: replaces the certificate authority (CA) of a running cluster.

use crate::Failure;
use crate::doubt::Doubt;
use crate::requester::Requester;
use crate::show::{confirm, note};
use kv_cluster::tls::rotation::{RotationRequest, RotationStatus, Step};
use labrpc::context;
use raftlab_types::Server;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long the servers may take for all steps, in addition to `--timeout`.
const STEPS_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

async fn send(
    requester: &Requester,
    request: RotationRequest,
    doubt: &Doubt,
) -> Result<RotationStatus, Failure> {
    let status = requester
        .ask_if_supported(async |node| doubt.track(node, node.rotation(context(), request)).await)
        .await
        .map_err(|error| doubt.explain(error, "this step", "Run the command again"))?;
    let upgrade_message =
        "cannot replace the CA: the servers run an earlier version. Upgrade all of them";
    status.ok_or_else(|| Failure::Cluster(upgrade_message.to_owned()))
}

fn join_names<'a>(servers: impl IntoIterator<Item = &'a Server>) -> String {
    servers.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

pub(crate) async fn rotate(requester: &Requester, finish: bool) -> Result<(), Failure> {
    let Some(tls) = &requester.options.tls else {
        return Err(Failure::Usage(
            "cannot replace the CA: this connection does not use TLS. Set --tls".to_owned(),
        ));
    };
    if finish
        && send(requester, RotationRequest::Status, &Doubt::default())
            .await?
            .would_lock_out(tls.files())
    {
        return Err(Failure::Usage(format!(
            "cannot finish: {} or the certificate next to it is from the old CA, so you would be \
             locked out. Replace both first",
            tls.files().authority.display()
        )));
    }

    let (request, target, outcome) = if finish {
        (RotationRequest::Finish, Step::Finished, "only the new CA is trusted")
    } else {
        (RotationRequest::Start, Step::TrustsBoth, "both CAs are trusted")
    };
    let Progress { finished, lagging } = repeat_until(requester, request, target).await?;

    confirm(&format!("{outcome} on {}\n", join_names(&finished)));
    if !lagging.is_empty() {
        confirm(&format!(
            "not responding: {}. A server catches up when it starts\n",
            join_names(&lagging)
        ));
    }
    if !finish {
        note!(
            "Give every client a server's new ca.pem, and a new certificate. To create one, move \
             any old NAME.pem and NAME-key.pem out of that server's certificate directory, and \
             run: kv tls client DIR NAME\nThen run: kv cluster rotate-ca --finish"
        );
    }
    Ok(())
}

/// Which servers have reached a step of the rotation.
struct Progress {
    finished: Vec<Server>,
    lagging: Vec<Server>,
}

/// Repeats a request until a majority of the servers has reached `target`, and the others are down.
async fn repeat_until(
    requester: &Requester,
    request: RotationRequest,
    target: Step,
) -> Result<Progress, Failure> {
    let deadline = Instant::now() + requester.timeout + STEPS_TIMEOUT;
    let doubt = Doubt::default();
    loop {
        let status = send(requester, request, &doubt).await?;
        let (finished, lagging): (Vec<Server>, Vec<Server>) =
            status.steps.keys().partition(|server| status.steps[*server] >= target);
        let has_majority = finished.len() > lagging.len();
        if has_majority && lagging.iter().all(|server| status.down.contains(server)) {
            return Ok(Progress { finished, lagging });
        }

        if Instant::now() >= deadline {
            return Err(Failure::Cluster(format!(
                "the CA has not been replaced in time: waiting for {}. Check their logs, then run \
                 the command again",
                join_names(&lagging)
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns a line that says what else it takes to lock this server out; empty if its removal is
/// enough.
pub(crate) async fn removal_advice(requester: &Requester, server: Server) -> String {
    let status = requester
        .cluster
        .request(async |node| node.rotation(context(), RotationRequest::Status).await);
    if requester.options.tls.is_some()
        && let Ok(Ok(Ok(RotationStatus { has_key: true, .. }))) =
            timeout(2 * POLL_INTERVAL, status).await
    {
        return format!(
            "{server} has had the CA's key, with which it can get back in. Unless you erase its \
             disk, run `kv cluster rotate-ca`\n"
        );
    }
    String::new()
}
