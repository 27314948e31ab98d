//! Describes the operator's steps to its users.

use crate::observation::Observation;
use crate::plan::{Problem, Record, Stage, Step, WaitReason};
use crate::refusal::{StepRefusal, pod_problem};
use crate::resource::{GROUP, RaftCluster};
use kube::{Resource, ResourceExt};
use raftlab_types::Server;

/// The name of a step, as shown by `kubectl get`, and a message.
pub(crate) type StepMessage = (&'static str, String);

/// Shown as the step if no change is in progress.
pub(crate) const NO_STEP: &str = "-";

fn format_servers(servers: &[Server]) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns what to report before a step, usually a single message. If a membership change completed
/// between two rounds, its phases are reported in order.
pub(crate) fn messages_before(step: &Step, observation: &Observation) -> Vec<StepMessage> {
    let record = observation.observed.record.as_ref();
    let newcomer = record.and_then(|record| record.newcomer);
    let single_message = |name, text: String| vec![(name, text)];
    let step_name = |server: &Server| {
        if newcomer.is_some_and(|newcomer| newcomer.server == *server) {
            "AddLearner"
        } else {
            NO_STEP
        }
    };
    match step {
        Step::Write(next) => record_change_messages(record, next, observation),
        Step::CreateVolume(server) => {
            single_message(step_name(server), format!("Creating the volume for {server}"))
        }
        Step::CreatePod(server, _) => {
            single_message(step_name(server), format!("Starting {server}"))
        }
        Step::DeletePod(server) | Step::Interrupt(server) => {
            let cluster = observation.observed.cluster.as_ref();
            if cluster.is_some_and(|cluster| cluster.voters.contains(server)) {
                single_message("Restart", format!("Restarting {server} to apply changes"))
            } else {
                single_message(
                    NO_STEP,
                    format!("Stopping {server}, which is not a member of the cluster"),
                )
            }
        }
        Step::DeleteVolume(server)
            if observation.observed.volumes.get(server).is_some_and(|volume| volume.outdated) =>
        {
            single_message(
                NO_STEP,
                format!(
                    "Deleting the unused volume for {server}, because spec.storage has changed"
                ),
            )
        }
        Step::DeleteVolume(server) => single_message(
            NO_STEP,
            format!("Deleting the volume for {server}, which has left the cluster"),
        ),
        Step::Transfer { from, to } => {
            single_message("LeaderTransfer", format!("Transferring leadership from {from} to {to}"))
        }
        Step::Join(server, _) => {
            single_message("AddLearner", format!("Adding {server} to the cluster"))
        }
        Step::Remove(server) => single_message(
            "EnterJoint",
            format!(
                "Removing {server}: decisions need a majority of both the old and the new \
                 configuration until the change is complete"
            ),
        ),
        Step::Bootstrap(lost) => single_message(
            NO_STEP,
            format!(
                "Creating the cluster without {}, whose volumes were lost before bootstrap",
                format_servers(lost)
            ),
        ),
        Step::CheckImage => single_message("CheckImage", "Checking the new image".to_owned()),
        Step::Backup => single_message(
            "Backup",
            "Taking a backup before restarting the first server".to_owned(),
        ),
        Step::Recover(server) => {
            let reason = observation
                .recovery
                .as_ref()
                .and_then(pod_problem)
                .map(|reason| format!(": {reason}"))
                .unwrap_or_default();
            single_message(
                "Recover",
                format!("Creating a new cluster from {server}'s volume{reason}"),
            )
        }
        Step::Wait(wait_reason @ WaitReason::Starting(server)) => single_message(
            step_name(server),
            wait_message(wait_reason).1 + &wait_details(wait_reason, observation),
        ),
        Step::Wait(wait_reason) => single_message(
            wait_message(wait_reason).0,
            wait_message(wait_reason).1 + &wait_details(wait_reason, observation),
        ),
        Step::Stop(problem) => {
            single_message(NO_STEP, explain_problem(problem, observation).message)
        }
        Step::Done => single_message(NO_STEP, "The cluster is up to date".to_owned()),
    }
}

/// Returns what to report after a step.
pub(crate) fn messages_after(step: &Step) -> Vec<StepMessage> {
    match step {
        Step::Remove(server) => vec![
            ("CommitNew", format!("The configuration that removes {server} is committed")),
            ("LeaveJoint", format!("{server} has left the cluster")),
        ],
        _ => Vec::new(),
    }
}

fn record_change_messages(
    old_record: Option<&Record>,
    new_record: &Record,
    observation: &Observation,
) -> Vec<StepMessage> {
    let Some(old_record) = old_record else {
        return vec![(NO_STEP, format!("Creating a cluster of {} servers", new_record.founders.0))];
    };
    match (old_record.newcomer, new_record.newcomer) {
        (None, Some(newcomer)) => {
            let server = newcomer.server;
            let text = match newcomer.replaces {
                Some(replaced) => {
                    format!("Replacing {replaced}, whose volume was lost, with new server {server}")
                }
                None => format!("Adding new server {server}"),
            };
            vec![("AddLearner", text)]
        }
        (Some(newcomer), None) => {
            let server = newcomer.server;
            if !observation
                .observed
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.voters.contains(&server))
            {
                return vec![(
                    NO_STEP,
                    format!("{server} is no longer needed and will not be added"),
                )];
            }
            vec![
                ("CatchUp", format!("{server} has received all data")),
                (
                    "EnterJoint",
                    format!(
                        "{server} has caught up: decisions need a majority of both the old and the \
                         new configuration until the change is complete"
                    ),
                ),
                ("CommitNew", format!("The configuration that adds {server} is committed")),
                ("LeaveJoint", format!("{server} is now a voter")),
            ]
        }
        _ if old_record.stage == Stage::Servers && new_record.stage == Stage::Founded => {
            vec![(NO_STEP, "The cluster has elected its first leader".to_owned())]
        }
        _ => {
            let changed_templates = new_record.templates.iter().filter(|(server, new)| {
                old_record.templates.get(server).is_some_and(|old| old != *new)
            });
            changed_templates
                .map(|(server, new)| {
                    (
                        "Restart",
                        format!(
                            "Updating {server} to image {} and the current settings",
                            new.image
                        ),
                    )
                })
                .collect()
        }
    }
}

fn wait_message(wait_reason: &WaitReason) -> StepMessage {
    match wait_reason {
        WaitReason::Volume(server) => {
            (NO_STEP, format!("Waiting for {server}'s volume to be deleted"))
        }
        WaitReason::Pod(server) => (NO_STEP, format!("Waiting for {server} to stop")),
        WaitReason::Starting(server) => (NO_STEP, format!("Waiting for {server} to become ready")),
        WaitReason::CatchingUp(server) => {
            ("CatchUp", format!("{server} is catching up and cannot vote yet"))
        }
        WaitReason::Change => ("EnterJoint", "A membership change is in progress".to_owned()),
        WaitReason::Leader => (NO_STEP, "Waiting for the servers to elect a leader".to_owned()),
        WaitReason::ImageCheck => ("CheckImage", "Checking the new image".to_owned()),
        WaitReason::Backup => ("Backup", "A backup is in progress".to_owned()),
    }
}

/// Returns why an operation has not finished, if Kubernetes or the server itself reports a reason.
fn wait_details(wait_reason: &WaitReason, observation: &Observation) -> String {
    let pod = match wait_reason {
        WaitReason::Starting(server) | WaitReason::Pod(server) => observation.pods.get(server),
        WaitReason::Backup => observation.backups.iter().flatten().last(),
        _ => None,
    };
    pod.and_then(pod_problem).map(|reason| format!(": {reason}")).unwrap_or_default()
}

/// Returns why the operator has stopped, and what to do.
pub(crate) fn explain_problem(problem: &Problem, observation: &Observation) -> StepRefusal {
    StepRefusal::general(match problem {
        Problem::ImageUnusable => {
            let pod = observation.image_check.as_ref();
            let refusal = pod.and_then(StepRefusal::from_pod);
            let reason = refusal
                .map_or("The new image does not start".to_owned(), |refusal| refusal.message);
            let retry_hint = pod
                .map(|pod| format!(". To check it again: kubectl delete pod {}", pod.name_any()));
            let message =
                format!("{reason}. No server was restarted{}", retry_hint.unwrap_or_default());
            return StepRefusal { reason: "ImageUnusable", message };
        }
        Problem::NoServers => "spec.replicas must be at least 1. Nothing was changed".to_owned(),
        Problem::NoRecord => {
            "The config map that records the servers is missing, but their volumes still exist. \
             Restore the config map, or delete the volumes if they are no longer needed"
                .to_owned()
        }
        Problem::NoIds => {
            "All 255 server IDs have been used. Create a new cluster and restore a backup there"
                .to_owned()
        }
        Problem::MajorityLost(survivors) if survivors.is_empty() => {
            "All volumes are lost. Delete this resource and its config map, recreate the cluster, \
             and restore a backup"
                .to_owned()
        }
        Problem::MajorityLost(survivors) => format!(
            "A majority of the volumes is permanently lost, so the cluster cannot write. The \
             volumes of {} remain. To create a new cluster from one of them, run the following \
             command; writes that only the lost servers confirmed cannot be recovered: kubectl \
             patch {} {} --type merge --patch '{{\"spec\":{{\"recoverFrom\":\"{}\"}}}}'",
            format_servers(survivors),
            RaftCluster::kind(&()).to_lowercase(),
            observation.name,
            survivors[0]
        ),
        Problem::NothingToRecover => {
            "spec.recoverFrom applies only if a majority of the volumes are lost, and must name a \
             server whose volume still exists. Remove the field"
                .to_owned()
        }
        Problem::BackupFailed => {
            let reason = observation
                .backups
                .iter()
                .flatten()
                .next()
                .and_then(pod_problem)
                .unwrap_or_default();
            format!(
                "The backup before the image change failed, so no server was restarted: {reason}. \
                 To retry: kubectl delete pod --selector {GROUP}/cluster={},{GROUP}/role=task. To \
                 skip the backup, set `spec.backup: false`",
                observation.name
            )
        }
    })
}
