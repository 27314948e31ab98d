//! Describes the operator's steps to its users.

use crate::observation::Observation;
use crate::plan::{Newcomer, Problem, Record, Stage, Step, WaitReason};
use crate::refusal::{Reason, StepRefusal, pod_problem};
use crate::resource::{GROUP, RaftCluster};
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kv_cluster::last_entry::best_survivor;
use raftlab_types::Server;

/// A message about a step.
#[derive(Clone)]
pub(crate) struct StepMessage {
    /// The name of the step, as shown by `kubectl get`.
    pub(crate) step_name: &'static str,
    pub(crate) text: String,
}

impl StepMessage {
    pub(crate) fn new(step_name: &'static str, text: String) -> StepMessage {
        StepMessage { step_name, text }
    }
}

/// Shown as the step if no change is in progress.
pub(crate) const NO_STEP: &str = "-";

/// What joint consensus means for users.
const JOINT_MAJORITY: &str = "decisions need a majority of both the old and the new configuration \
                              until the change is complete";

fn format_servers(servers: &[Server]) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns what to report before a step, usually a single message. If a membership change completed
/// between two rounds, its phases are reported in order.
pub(crate) fn messages_before(step: &Step, observation: &Observation) -> Vec<StepMessage> {
    let record = observation.observed.record.as_ref();
    let message = match step {
        Step::Write(next) => return record_change_messages(record, next, observation),
        Step::CreateVolume(server) => StepMessage::new(
            startup_step_name(*server, record),
            format!("Creating the volume for {server}"),
        ),
        Step::CreatePod(server, _) => {
            StepMessage::new(startup_step_name(*server, record), format!("Starting {server}"))
        }
        Step::DeletePod(server) | Step::Interrupt(server) => stop_message(*server, observation),
        Step::DeleteVolume(server) => {
            StepMessage::new(NO_STEP, describe_volume_deletion(*server, observation))
        }
        Step::Transfer { from, to } => StepMessage::new(
            "LeaderTransfer",
            format!("Transferring leadership from {from} to {to}"),
        ),
        Step::Join(server, _) => {
            StepMessage::new("AddLearner", format!("Adding {server} to the cluster"))
        }
        Step::Remove(server) => {
            StepMessage::new("EnterJoint", format!("Removing {server}: {JOINT_MAJORITY}"))
        }
        Step::Bootstrap(lost) => {
            let lost = format_servers(lost);
            let text = format!(
                "Creating the cluster without {lost}, whose volumes were lost before bootstrap"
            );
            StepMessage::new(NO_STEP, text)
        }
        Step::CheckImage => wait_message(&WaitReason::ImageCheck, observation),
        Step::Backup => StepMessage::new(
            "Backup",
            "Taking a backup before restarting the first server".to_owned(),
        ),
        Step::Recover(server) => {
            let details = pod_details(observation.tasks.recovery.as_ref());
            StepMessage::new(
                "Recover",
                format!("Creating a new cluster from {server}'s volume{details}"),
            )
        }
        Step::Wait(wait_reason) => wait_message(wait_reason, observation),
        Step::Stop(problem) => {
            StepMessage::new(NO_STEP, explain_problem(problem, observation).message)
        }
        Step::Done => StepMessage::new(NO_STEP, "The cluster is up to date".to_owned()),
    };
    vec![message]
}

/// Returns the step that a server's start belongs to. Only a new server's is part of a change.
fn startup_step_name(server: Server, record: Option<&Record>) -> &'static str {
    match record.and_then(|record| record.newcomer) {
        Some(newcomer) if newcomer.server == server => "AddLearner",
        _ => NO_STEP,
    }
}

fn is_voter(server: Server, observation: &Observation) -> bool {
    observation.observed.cluster.as_ref().is_some_and(|cluster| cluster.voters.contains(&server))
}

fn stop_message(server: Server, observation: &Observation) -> StepMessage {
    if observation.observed.record.as_ref().is_some_and(|record| record.fenced.contains(&server)) {
        let text =
            format!("Stopping {server}, which has lost its files and created a second cluster");
        StepMessage::new(NO_STEP, text)
    } else if is_voter(server, observation) {
        StepMessage::new("Restart", format!("Restarting {server} to apply changes"))
    } else {
        StepMessage::new(NO_STEP, format!("Stopping {server}"))
    }
}

fn describe_volume_deletion(server: Server, observation: &Observation) -> String {
    if observation.observed.volumes.get(&server).is_some_and(|volume| volume.outdated) {
        format!("Deleting the unused volume for {server}, because spec.storage has changed")
    } else {
        format!("Deleting the volume for {server}, which has left the cluster")
    }
}

/// Returns what to report after a step.
pub(crate) fn messages_after(step: &Step) -> Vec<StepMessage> {
    match step {
        Step::Remove(server) => vec![
            StepMessage::new(
                "CommitNew",
                format!("The configuration that removes {server} is committed"),
            ),
            StepMessage::new("LeaveJoint", format!("{server} has left the cluster")),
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
        let size = new_record.founder_ids().count();
        return vec![StepMessage::new(NO_STEP, format!("Creating a cluster of {size} servers"))];
    };
    match (old_record.newcomer, new_record.newcomer) {
        (None, Some(newcomer)) => vec![StepMessage::new("AddLearner", describe_newcomer(newcomer))],
        (Some(newcomer), None) => change_end_messages(newcomer.server, observation),
        _ if old_record.stage == Stage::Servers && new_record.stage == Stage::Founded => {
            vec![StepMessage::new(NO_STEP, "The cluster has elected its first leader".to_owned())]
        }
        _ => template_change_messages(old_record, new_record),
    }
}

fn describe_newcomer(Newcomer { server, replaces }: Newcomer) -> String {
    match replaces {
        Some(replaced) => {
            format!("Replacing {replaced}, whose data is lost, with new server {server}")
        }
        None => format!("Adding new server {server}"),
    }
}

/// Returns what to report once a new server has been added or abandoned.
fn change_end_messages(server: Server, observation: &Observation) -> Vec<StepMessage> {
    if !is_voter(server, observation) {
        return vec![StepMessage::new(
            NO_STEP,
            format!("{server} is no longer needed and will not be added"),
        )];
    }
    vec![
        StepMessage::new("CatchUp", format!("{server} has received all data")),
        StepMessage::new("EnterJoint", format!("{server} has caught up: {JOINT_MAJORITY}")),
        StepMessage::new("CommitNew", format!("The configuration that adds {server} is committed")),
        StepMessage::new("LeaveJoint", format!("{server} is now a voter")),
    ]
}

fn template_change_messages(old_record: &Record, new_record: &Record) -> Vec<StepMessage> {
    let mut messages = Vec::new();
    for (server, new) in &new_record.templates {
        if old_record.templates.get(server).is_some_and(|old| old != new) {
            let text = format!("Updating {server} to image {} and the current settings", new.image);
            messages.push(StepMessage::new("Restart", text));
        }
    }
    messages
}

fn wait_message(wait_reason: &WaitReason, observation: &Observation) -> StepMessage {
    let record = observation.observed.record.as_ref();
    let (step_name, text) = match wait_reason {
        WaitReason::Volume(server) => {
            (NO_STEP, format!("Waiting for {server}'s volume to be deleted"))
        }
        WaitReason::Pod(server) => (NO_STEP, format!("Waiting for {server} to stop")),
        WaitReason::Starting(server) => {
            (startup_step_name(*server, record), format!("Waiting for {server} to become ready"))
        }
        WaitReason::CatchingUp(server) => {
            ("CatchUp", format!("{server} is catching up and cannot vote yet"))
        }
        WaitReason::Change => ("EnterJoint", "A membership change is in progress".to_owned()),
        WaitReason::Leader => (NO_STEP, "Waiting for the servers to elect a leader".to_owned()),
        WaitReason::ImageCheck => ("CheckImage", "Checking the new image".to_owned()),
        WaitReason::Backup => ("Backup", "A backup is in progress".to_owned()),
    };

    // Add why the operation has not finished, if Kubernetes or the server itself reports a reason.
    let pod = match wait_reason {
        WaitReason::Starting(server) | WaitReason::Pod(server) => observation.pods.get(server),
        WaitReason::Backup => observation.tasks.backups.iter().flatten().last(),
        _ => None,
    };
    StepMessage::new(step_name, text + &pod_details(pod))
}

/// Returns a pod's problem as the end of a message; empty if there is none.
fn pod_details(pod: Option<&Pod>) -> String {
    match pod.and_then(pod_problem) {
        Some(reason) => format!(": {reason}"),
        None => String::new(),
    }
}

/// Returns why the operator has stopped, and what to do.
pub(crate) fn explain_problem(problem: &Problem, observation: &Observation) -> StepRefusal {
    let message = match problem {
        Problem::ImageUnusable => {
            return explain_unusable_image(observation.tasks.image_check.as_ref());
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
        Problem::MajorityLost(survivors) if survivors.is_empty() => explain_total_loss(observation),
        Problem::MajorityLost(survivors) => format!(
            "Half or more of the servers have lost their data, so the cluster cannot write. The \
             volumes of {} remain. {}",
            format_servers(survivors),
            recovery_advice(survivors, observation)
        ),
        Problem::Erased { servers, others } => format!(
            "The files of {} were erased or replaced, and no other voter has responded. {}",
            format_servers(servers),
            recovery_advice(if others.is_empty() { servers } else { others }, observation)
        ),
        Problem::SecondCluster(leader) => format!(
            "{leader} reports that it is the only member, but the operator has not removed the \
             others. If its files were erased or reverted, delete its volume claim and its pod. If \
             you removed the others, set spec.replicas to 1 until the cluster is ready"
        ),
        Problem::NothingToRecover => {
            "spec.recoverFrom applies only if a majority of the volumes are lost, and must name a \
             server whose volume still exists. Remove the field"
                .to_owned()
        }
        Problem::BackupFailed => {
            let first_attempt = observation.tasks.backups.iter().flatten().next();
            let reason = first_attempt.and_then(pod_problem).unwrap_or_default();
            format!(
                "The backup before the image change failed, so no server was restarted: {reason}. \
                 To skip it, set `spec.backup: false`. To retry: kubectl delete pod --selector \
                 {GROUP}/cluster={},{GROUP}/role=task --namespace {}",
                observation.name, observation.namespace
            )
        }
    };
    StepRefusal::general(message)
}

fn explain_total_loss(observation: &Observation) -> String {
    let claims = observation.observed.volumes.iter().filter(|(_, volume)| !volume.terminating);
    let servers: Vec<Server> = claims.map(|(server, _)| *server).collect();
    if servers.is_empty() {
        return "All volumes are lost. Follow \"Restore a backup\" in the manual's page about \
                Kubernetes. For an empty cluster, delete this resource and its config map, and \
                create it again"
            .to_owned();
    }
    format!(
        "No voter has the volume claim whose UID is in the config map {}-record. There are claims \
         for {}, which may hold data. If they are restored copies, write their UIDs there",
        observation.name,
        format_servers(&servers)
    )
}

/// Explains how to recover from the candidate with the most up-to-date log, or why that one is not
/// known.
fn recovery_advice(candidates: &[Server], observation: &Observation) -> String {
    let last_entries = &observation.servers.last_entries;
    let logs = candidates.iter().map(|server| (*server, last_entries.get(server).copied()));
    let (source, mut advice) = match best_survivor(logs) {
        Some(best) => (best.to_string(), String::new()),
        None => {
            let mut unknown = candidates.to_vec();
            unknown.retain(|server| !last_entries.contains_key(server));
            let advice = format!(
                "It is unknown which has the most data, because {} did not report the end of the \
                 log. Start any that are down. Otherwise choose a SERVER yourself. ",
                format_servers(&unknown)
            );
            ("SERVER".to_owned(), advice)
        }
    };
    advice += &format!(
        "To create a new cluster from what {source} has now, and lose any other writes, remove any \
         earlier spec.recoverFrom, wait a few seconds, and run: kubectl patch {} {} --namespace {} \
         --type merge --patch '{{\"spec\":{{\"recoverFrom\":\"{source}\"}}}}'",
        <RaftCluster>::kind(&()).to_lowercase(),
        observation.name,
        observation.namespace
    );
    advice
}

/// `check` is the pod that has tried the new image.
fn explain_unusable_image(check: Option<&Pod>) -> StepRefusal {
    let mut message = match check.and_then(StepRefusal::from_pod) {
        Some(refusal) => refusal.message,
        None => "The new image does not start".to_owned(),
    };
    message += ". No server was restarted";
    if let Some(pod) = check {
        message += &format!(
            ". To check it again: kubectl delete pod {} --namespace {}",
            pod.name_any(),
            pod.namespace().unwrap_or_default()
        );
    }
    StepRefusal { reason: Reason::ImageUnusable, message }
}
