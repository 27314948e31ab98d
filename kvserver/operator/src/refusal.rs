//! Explains why Kubernetes refuses an object or cannot run it, and what to do about it.
//!
//! Kubernetes has no machine-readable causes for most refusals, so they are recognized by their
//! text. An unknown text is still reported, with a general remedy.

use crate::plan::Failure;
use k8s_openapi::Resource;
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateTerminated, Event, PersistentVolumeClaim, Pod,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::Status;

/// The reason that Kubernetes gives for a container that was killed for its memory.
const OUT_OF_MEMORY: &str = "OOMKilled";
/// The exit code of a container that has received SIGKILL.
const KILLED: i32 = 137;
/// A pod that is still pending after this many seconds may be replaced if the spec has changed.
const START_SECONDS: i64 = 20;

/// A problem that only a user can solve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StepRefusal {
    /// The reason of the `Refused` condition and of the event.
    pub(crate) reason: Reason,
    /// What failed, why, and what to do.
    pub message: String,
}

/// The kinds of refusals. The manual explains them, and scripts match their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    QuotaExceeded,
    ResourcesRequired,
    PodSecurity,
    AdmissionDenied,
    Forbidden,
    InvalidStorage,
    InvalidPod,
    InvalidSpec,
    StorageClassNotFound,
    ProvisioningFailed,
    Unschedulable,
    Crashing,
    ImageUnusable,
    NameTaken,
    CannotBeDone,
}

/// Why the API server has rejected a request.
#[derive(Clone, Copy)]
enum Rejection {
    Temporary,
    OverQuota,
    MissingResources,
    PodSecurity,
    Role,
    Policy,
    Other,
}

/// How the text of each rejection starts. The rest may contain names and messages that users chose.
const PREFIXES: [(&str, Rejection); 8] = [
    // A new quota soon gets its status, and a terminating namespace takes the cluster with it.
    ("status unknown for quota", Rejection::Temporary),
    ("unable to create new content in namespace", Rejection::Temporary),
    ("exceeded quota", Rejection::OverQuota),
    ("failed quota", Rejection::MissingResources),
    ("violates PodSecurity", Rejection::PodSecurity),
    ("User \"", Rejection::Role),
    ("admission webhook", Rejection::Policy),
    ("ValidatingAdmissionPolicy", Rejection::Policy),
];

impl Rejection {
    /// Returns the rejection and its text, without the object's name that usually precedes it.
    fn parse(status: &Status) -> (Rejection, &str) {
        let text = status.message.as_str();
        let cause = text.split_once(": ").map_or(text, |(_, cause)| cause);
        for part in [text, cause] {
            if let Some((_, known)) = PREFIXES.iter().find(|(start, _)| part.starts_with(start)) {
                return (*known, part);
            }
        }
        match status.code {
            400 | 403 | 422 => (Rejection::Other, cause),
            _ => (Rejection::Temporary, cause),
        }
    }
}

impl StepRefusal {
    /// Returns a refusal by the operator or the servers.
    pub(crate) fn general(message: String) -> StepRefusal {
        StepRefusal { reason: Reason::CannotBeDone, message }
    }

    /// Explains an error from the API server about an object, unless it is temporary.
    pub(crate) fn from_api(verb: &str, kind: &str, name: &str, status: &Status) -> Option<Self> {
        let (rejection, cause) = Rejection::parse(status);
        // A quota limits either an amount or the number of objects.
        let is_amount = ["cpu=", "memory=", "storage="].iter().any(|name| cause.contains(name));
        let (reason, remedy) = match (rejection, kind) {
            (Rejection::Temporary, _) => return None,
            (Rejection::OverQuota, PersistentVolumeClaim::KIND) if is_amount => {
                (Reason::QuotaExceeded, "Raise the namespace's quota, or lower spec.storage.size")
            }
            (Rejection::OverQuota, Pod::KIND) if is_amount => {
                (Reason::QuotaExceeded, "Raise the namespace's quota, or lower spec.resources")
            }
            (Rejection::OverQuota, _) => (Reason::QuotaExceeded, "Raise the namespace's quota"),
            (Rejection::MissingResources, _) => {
                (Reason::ResourcesRequired, "Set these values in spec.resources")
            }
            (Rejection::PodSecurity, _) => (
                Reason::PodSecurity,
                "The pods meet the `restricted` profile of Kubernetes 1.34; enforce that version",
            ),
            (Rejection::Role, _) => (
                Reason::Forbidden,
                "Apply the manifests of this version of the operator, which include its role",
            ),
            (Rejection::Policy, _) => (
                Reason::AdmissionDenied,
                "Change the spec to meet that policy, or exempt this cluster from it",
            ),
            (Rejection::Other, PersistentVolumeClaim::KIND) => {
                (Reason::InvalidStorage, "Correct spec.storage; a valid size is 10Gi")
            }
            (Rejection::Other, Pod::KIND) => {
                (Reason::InvalidPod, "Correct spec.resources or spec.image")
            }
            (Rejection::Other, _) => {
                (Reason::Forbidden, "Ask the administrator of the namespace to allow it")
            }
        };
        let message = format!("Cannot {verb} {kind} {name}: {}. {remedy}", one_line(cause));
        Some(StepRefusal { reason, message })
    }

    pub(crate) fn name_taken(kind: &str, name: &str, owner: Option<&String>) -> StepRefusal {
        let message = match owner {
            Some(owner) => format!(
                "Cannot create {kind} {name}: the cluster {owner} uses that name. Give this \
                 cluster another name"
            ),
            None => format!(
                "Cannot create {kind} {name}: one exists that does not belong to this cluster. \
                 Rename it, or give this cluster another name"
            ),
        };
        StepRefusal { reason: Reason::NameTaken, message }
    }

    /// Explains why a volume claim is still pending, based on its events.
    pub(crate) fn from_claim_events(claim: &str, events: &[Event]) -> Option<StepRefusal> {
        let is_failure = |event: &&Event| {
            matches!(event.reason.as_deref(), Some("ProvisioningFailed" | "FailedBinding"))
        };
        let latest =
            events.iter().filter(is_failure).max_by_key(|event| event.last_timestamp.clone())?;
        let cause = one_line(latest.message.as_deref()?);
        let (reason, remedy) =
            if cause.contains("storageclass") || cause.contains("no storage class") {
                (
                    Reason::StorageClassNotFound,
                    "Set spec.storage.class to one that `kubectl get storageclass` lists",
                )
            } else {
                (Reason::ProvisioningFailed, "Provide the storage, or change spec.storage")
            };
        Some(StepRefusal {
            reason,
            message: format!("Volume {claim} has no storage: {cause}. {remedy}"),
        })
    }

    /// Explains why a pod cannot run, unless it is merely starting.
    pub(crate) fn from_pod(pod: &Pod) -> Option<StepRefusal> {
        let name = pod.name_any();
        let spec = pod.spec.as_ref()?;
        let image = spec.containers.first()?.image.as_deref()?;
        let cause = pod_problem(pod).unwrap_or_default();
        let (reason, message) = match failure(pod)? {
            // The volume's own events have the cause, and usually it only takes a moment.
            Failure::Placement if cause.contains("unbound immediate PersistentVolumeClaims") => {
                return None;
            }
            Failure::Placement => (
                Reason::Unschedulable,
                format!(
                    "No node can run {name}: {cause}. Add or uncordon a node, or lower \
                     spec.resources"
                ),
            ),
            Failure::Image => match missing_program(pod) {
                Some(program) => (
                    Reason::ImageUnusable,
                    format!(
                        "Image {image} does not contain `{program}`. Set spec.image to an image \
                         that does"
                    ),
                ),
                None => (
                    Reason::ImageUnusable,
                    format!(
                        "Cannot pull image {image}: {cause}. Correct spec.image, or make the image \
                         available"
                    ),
                ),
            },
            // Only its events say whether it is just slow.
            Failure::Stuck => return None,
            Failure::Crash if cause == OUT_OF_MEMORY => (
                Reason::Crashing,
                format!(
                    "{name} exits with image {image}: {cause}. Raise the memory in spec.resources"
                ),
            ),
            Failure::Crash => (
                Reason::Crashing,
                format!(
                    "{name} exits with image {image}: {cause}. See `kubectl logs {name} \
                     --all-containers --namespace {}`. If a change to the spec caused this, undo it",
                    pod.namespace().unwrap_or_default()
                ),
            ),
        };
        Some(StepRefusal { reason, message })
    }

    /// Explains why a scheduled pod has not started, if Kubernetes has warned about it.
    pub(crate) fn from_pod_events(pod: &Pod, events: &[Event]) -> Option<StepRefusal> {
        let warnings = events.iter().filter(|event| {
            event.type_.as_deref() == Some("Warning")
                && event.reason.as_deref() != Some("FailedScheduling")
        });
        let latest = warnings.max_by_key(|event| event.last_timestamp.clone())?;
        Some(StepRefusal::general(format!(
            "{} has not started: {}. If the spec causes this, correct it, and the operator replaces \
             the pod",
            pod.name_any(),
            one_line(latest.message.as_deref()?)
        )))
    }
}

/// Returns text on one line and without a final period.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").trim_end_matches('.').to_owned()
}

/// Returns the current and the previous state of each container that is not running, with its name.
fn container_states(pod: &Pod) -> impl Iterator<Item = (&str, &ContainerState)> {
    let containers = pod.status.iter().flat_map(|status| {
        status.init_container_statuses.iter().chain(&status.container_statuses).flatten()
    });
    let mut states = Vec::new();
    for container in containers {
        let is_running = container.state.as_ref().is_some_and(|state| state.running.is_some());
        if is_running {
            continue;
        }
        for state in [&container.state, &container.last_state].into_iter().flatten() {
            states.push((container.name.as_str(), state));
        }
    }
    states.into_iter()
}

/// Returns the program that the container runtime did not find. Containers are named after their
/// programs.
fn missing_program(pod: &Pod) -> Option<&str> {
    for (program, state) in container_states(pod) {
        let text = state.terminated.as_ref().and_then(|termination| termination.message.as_ref());
        let text = text.or_else(|| state.waiting.as_ref()?.message.as_ref());
        if text.is_some_and(|text| text.contains("executable file") && text.contains("not found")) {
            return Some(program);
        }
    }
    None
}

/// Whether a container is waiting for an image that cannot be pulled.
fn cannot_pull(state: &ContainerState) -> bool {
    let reason = state.waiting.as_ref().and_then(|waiting| waiting.reason.as_deref());
    matches!(
        reason,
        Some("ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName")
    )
}

/// Returns how a container's program ended, if it has failed.
fn failed_exit(state: &ContainerState) -> Option<&ContainerStateTerminated> {
    state.terminated.as_ref().filter(|termination| termination.exit_code != 0)
}

/// Returns why a container's program has failed, preferably in its own words.
fn exit_reason(state: &ContainerState) -> Option<&str> {
    let termination = failed_exit(state)?;
    let reason = termination.reason.as_deref();
    // The output of a program that was killed does not say why.
    if reason == Some(OUT_OF_MEMORY) {
        return reason;
    }
    if termination.exit_code == KILLED {
        return Some("it was killed by SIGKILL");
    }
    termination.message.as_deref().or(reason)
}

fn waiting_reason(state: &ContainerState) -> Option<&str> {
    let waiting = state.waiting.as_ref()?;
    waiting.message.as_deref().or(waiting.reason.as_deref())
}

/// Returns why a pod does not run, unless it is merely starting.
pub(crate) fn failure(pod: &Pod) -> Option<Failure> {
    if missing_program(pod).is_some() || container_states(pod).any(|(_, state)| cannot_pull(state))
    {
        Some(Failure::Image)
    } else if pod.metadata.deletion_timestamp.is_some() {
        None
    } else if container_states(pod).any(|(_, state)| failed_exit(state).is_some()) {
        Some(Failure::Crash)
    } else if scheduling_problem(pod).is_some() {
        Some(Failure::Placement)
    } else if phase(pod) == "Pending" && seconds_since(&pod.creation_timestamp()?) > START_SECONDS {
        Some(Failure::Stuck)
    } else {
        None
    }
}

pub(crate) fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("Pending")
}

fn seconds_since(Time(time): &Time) -> i64 {
    Timestamp::now().as_second() - time.as_second()
}

fn scheduling_problem(pod: &Pod) -> Option<&str> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let text = conditions
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")?
        .message
        .as_deref()?;
    // The rest describes which pods could be preempted.
    text.split(" preemption:").next()
}

/// A pod that still exists this many seconds after its grace period needs an explanation.
const TERMINATION_SLACK_SECONDS: i64 = 60;

/// Returns what keeps a deleted pod from disappearing.
fn termination_problem(pod: &Pod) -> Option<String> {
    if seconds_since(pod.metadata.deletion_timestamp.as_ref()?) <= TERMINATION_SLACK_SECONDS {
        return None;
    }
    // The kubelet sets the grace period to 0 once the containers have ended.
    if pod.metadata.deletion_grace_period_seconds == Some(0) && !pod.finalizers().is_empty() {
        return Some(format!(
            "its pod still has the finalizers {}. Check the controllers that have added them",
            pod.finalizers().join(", ")
        ));
    }

    // The operator may not read nodes, so it knows only what Kubernetes has noted on the pod.
    let node = pod.spec.as_ref()?.node_name.as_ref()?;
    let mut problem = format!(
        "its node has not confirmed that it has stopped. See `kubectl describe node {node}`"
    );
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if conditions.any(|condition| condition.reason.as_deref() == Some("DeletionByTaintManager")) {
        problem += &format!(
            ". The pod was evicted because of the node's taints. If the node is permanently lost, \
             run: kubectl delete node {node}"
        );
    }
    Some(problem)
}

/// Returns the reason Kubernetes gives for a pod failing to run or to terminate, falling back to
/// its program's last output.
pub(crate) fn pod_problem(pod: &Pod) -> Option<String> {
    if let Some(problem) = termination_problem(pod) {
        return Some(problem);
    }

    let text = container_states(pod)
        .find_map(|(_, state)| exit_reason(state))
        .or_else(|| container_states(pod).find_map(|(_, state)| waiting_reason(state)))
        .or_else(|| scheduling_problem(pod))?
        .trim();

    // Prefer the last error line to the last line, because a hint may follow the error.
    let error_line = text.lines().rfind(|line| line.starts_with("error"));
    Some(one_line(error_line.or(text.lines().last())?))
}
