//! Writes the resource's status and its events.

use crate::api::{Api, StepError};
use crate::objects::{from_json, is_unused};
use crate::observation::Observation;
use crate::plan::{Stage, Step};
use crate::refusal::{Reason, StepRefusal};
use crate::report::{NO_STEP, StepMessage};
use crate::resource::{Condition, RaftCluster, SAFE_MODE, Status, is_lesson_mode};
use crate::stored_cluster::StoredCluster;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim};
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};
use serde_json::json;

/// Shown as the leader if there is none.
const NO_LEADER: &str = "-";

/// What the operator has observed and decided in one round.
#[derive(Clone, Copy)]
pub(crate) struct Round<'a> {
    pub(crate) observation: &'a Observation,
    pub(crate) step: &'a Step,
}

/// Writes the status if it has changed, and emits an event for each new message. Without `round`,
/// the status keeps what it says about the servers.
pub(crate) async fn publish(
    api: &Api,
    resource: &mut RaftCluster,
    round: Option<Round<'_>>,
    StepMessage { step_name, text: message }: StepMessage,
    refusal: Option<&StepRefusal>,
) -> Result<(), StepError> {
    let old = resource.status.clone().unwrap_or_default();
    let mut status = Status {
        phase: "Stopped".to_owned(),
        mode: if is_lesson_mode() { &resource.spec.mode } else { SAFE_MODE }.to_owned(),
        step: step_name.to_owned(),
        observed_generation: resource.metadata.generation.unwrap_or_default(),
        message,
        ..old.clone()
    };
    if let Some(Round { observation, step }) = round {
        describe_servers(&mut status, observation, step);
    }
    // A new resource has no status to take the leader from.
    if status.leader.is_empty() {
        status.leader = NO_LEADER.to_owned();
    }

    let has_leader = status.leader != NO_LEADER;
    let reason = format!("{:?}", refusal.map_or(Reason::CannotBeDone, |refusal| refusal.reason));
    let refusal_message = refusal.map_or("", |refusal| &refusal.message);
    let warning = size_warning(resource.spec.replicas).unwrap_or_default();
    let ready = if !has_leader {
        condition(&old, "Ready", Some(false), "Leader", "There is no leader")
    } else if round.is_none() {
        condition(&old, "Ready", None, "Leader", "The operator is not checking the servers")
    } else {
        condition(&old, "Ready", Some(true), "Leader", "The cluster has a leader")
    };
    status.conditions = vec![
        ready,
        condition(&old, "Refused", Some(refusal.is_some()), &reason, refusal_message),
        condition(&old, "Warning", Some(!warning.is_empty()), "EvenSize", &warning),
    ];
    status.problem = if refusal.is_some() { refusal_message } else { &warning }.to_owned();

    if status == old {
        return Ok(());
    }
    api.patch_status::<StoredCluster>(&resource.name_any(), &status).await?;

    // Emit a new message as a normal event, unless it is the refusal, which is a warning below.
    if status.message != old.message && status.message != refusal_message {
        let reason = if status.step == NO_STEP { &status.phase } else { &status.step };
        emit(api, resource, "Normal", reason, &status.message).await;
    }

    // Emit a warning for each problem that is new.
    for condition in &status.conditions {
        let is_problem = condition.kind != "Ready" && condition.status == "True";
        let is_known = old
            .conditions
            .iter()
            .any(|earlier| earlier.kind == condition.kind && earlier.message == condition.message);
        if is_problem && !is_known {
            emit(api, resource, "Warning", &condition.reason, &condition.message).await;
        }
    }
    resource.status = Some(status);
    Ok(())
}

/// Sets the fields of the status that depend on what the operator has observed and decided.
fn describe_servers(status: &mut Status, observation: &Observation, step: &Step) {
    let record = observation.observed.record.as_ref();
    let is_bootstrapped = record.is_some_and(|record| record.stage == Stage::Founded);
    let phase = match step {
        Step::Stop(_) => "Stopped",
        _ if !is_bootstrapped => "Creating",
        Step::Done => "Ready",
        _ => "Changing",
    };
    status.phase = phase.to_owned();

    let cluster = observation.observed.cluster.as_ref();
    status.replicas = cluster.map_or(0, |cluster| cluster.voters.len());
    status.leader = match cluster.and_then(|cluster| cluster.leader) {
        Some(leader) => leader.to_string(),
        None => NO_LEADER.to_owned(),
    };
    status.kept = retained_objects(observation);
}

fn size_warning(size: u8) -> Option<String> {
    match size {
        2 => Some(
            "With 2 servers, writes stop if either one fails. Set spec.replicas to 3".to_owned(),
        ),
        4.. if size.is_multiple_of(2) => Some(format!(
            "{size} servers tolerate no more failures than {}, but need a larger majority. Use an \
             odd number",
            size - 1
        )),
        _ => None,
    }
}

/// Lists the objects that would remain if the resource were deleted now.
fn retained_objects(observation: &Observation) -> Vec<String> {
    let is_retained = |claim: &PersistentVolumeClaim| {
        claim.metadata.deletion_timestamp.is_none() && !is_unused(claim)
    };
    let mut objects = Vec::new();

    for (server, claim) in observation.volumes.iter().filter(|(_, claim)| is_retained(claim)) {
        let record = observation.observed.record.as_ref();
        let recorded_uid = record.and_then(|record| record.volumes.get(server));
        let purpose = if recorded_uid == claim.uid().as_ref() {
            format!("the data of {server}")
        } else {
            "no longer used, but may hold data. Delete it when you do not need it".to_owned()
        };
        objects.push(format!("persistentvolumeclaim/{}: {purpose}", claim.name_any()));
    }
    if let Some(claim) = &observation.backup_volume
        && is_retained(claim)
    {
        objects.push(format!("persistentvolumeclaim/{}: backups", claim.name_any()));
    }

    let name = &observation.name;
    objects.push(format!("configmap/{name}-record: which volume belongs to which server"));
    objects.push(format!("secret/{name}-certificates: the certificates of servers and clients"));
    objects.push(format!("secret/{name}-authority: the certificate authority"));
    objects
}

/// Returns a condition. It keeps its transition time from `old` if its status is unchanged.
fn condition(
    old: &Status,
    kind: &str,
    is_true: Option<bool>,
    reason: &str,
    message: &str,
) -> Condition {
    let status = match is_true {
        Some(true) => "True",
        Some(false) => "False",
        None => "Unknown",
    };
    let previous =
        old.conditions.iter().find(|previous| previous.kind == kind && previous.status == status);
    let changed_at = previous
        .map_or_else(|| now().to_string(), |previous| previous.last_transition_time.clone());
    Condition {
        kind: kind.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_transition_time: changed_at,
    }
}

/// Returns the current time in whole seconds, the precision that Kubernetes uses.
fn now() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}

async fn emit(api: &Api, resource: &RaftCluster, kind: &str, reason: &str, message: &str) {
    tracing::info!("{}: {message}", resource.name_any());
    let timestamp = Timestamp::now().as_microsecond();
    let event = json!({
        "metadata": { "name": format!("{}.{timestamp:x}", resource.name_any()) },
        "involvedObject": resource.object_ref(&()),
        "type": kind,
        "reason": reason,
        "message": message,
        "source": { "component": "kv-operator" },
        "firstTimestamp": now().to_string(),
        "lastTimestamp": now().to_string(),
        "count": 1,
    });
    // Events are informational, so continue if this fails.
    if let Err(error) = api.create(&from_json::<Event>(event)).await {
        tracing::warn!("{error}");
    }
}
