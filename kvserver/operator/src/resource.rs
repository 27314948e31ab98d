//! The `RaftCluster` resource: the spec, written by the user, and the status, written by the
//! operator. Its schema is in `deploy/crd.yaml`.
//!
//! In lesson mode, the operator manages `RaftLesson` instead, which differs only in its modes and
//! its server binary.

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube::core::NamespaceResourceScope;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

/// The API group, which is also the prefix of all labels and annotations.
pub const GROUP: &str = "raftlab.io";
const VERSION: &str = "v1";

/// A cluster, as Kubernetes stores it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftCluster<SpecType = Spec, StatusType = Status> {
    /// Always `raftlab.io/v1`.
    pub api_version: String,
    /// `RaftCluster`, or `RaftLesson`.
    pub kind: String,
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    pub spec: SpecType,
    /// The observed state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<StatusType>,
}

/// The desired state of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Spec {
    /// The number of servers.
    pub replicas: u8,
    /// The image that contains `kvserver` and `kv`.
    pub image: String,
    /// The image pull policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<String>,
    /// `safe`, or, for a lesson, the mode in which it loses data.
    pub mode: String,
    /// The volume of each server.
    pub storage: Storage,
    /// The resource requirements of each server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Whether to take a backup before an image change.
    pub backup: bool,
    /// Whether to serve etcd clients, through the service `NAME-etcd`.
    pub etcd: bool,
    /// Whether new servers get their certificates with a join token. All servers then hold the
    /// authority's key.
    pub join_tokens: bool,
    /// The server whose volume is used to create a new cluster after a majority of the servers are
    /// permanently lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover_from: Option<String>,
}

impl Default for Spec {
    fn default() -> Self {
        Spec {
            replicas: 3,
            image: "kvserver".to_owned(),
            image_pull_policy: None,
            mode: SAFE_MODE.to_owned(),
            storage: Storage::default(),
            resources: None,
            backup: true,
            etcd: false,
            join_tokens: false,
            recover_from: None,
        }
    }
}

/// The mode that does not lose data.
pub const SAFE_MODE: &str = "safe";
/// The modes for lessons.
const UNSAFE_MODES: [&str; 2] = ["unsafe-early-vote", "unsafe-no-joint"];

static LESSON_MODE: AtomicBool = AtomicBool::new(false);

/// Switches this operator to managing lessons only. Must be called before any cluster is observed.
pub fn enable_lesson_mode() {
    LESSON_MODE.store(true, Ordering::Relaxed);
}

/// Returns whether this operator is in lesson mode.
pub(crate) fn is_lesson_mode() -> bool {
    LESSON_MODE.load(Ordering::Relaxed)
}

impl Spec {
    /// Returns the reason, if any, why this operator does not support the cluster's mode.
    pub(crate) fn mode_error(&self) -> Option<String> {
        let mode = &self.mode;
        if !is_lesson_mode() && mode != SAFE_MODE {
            return Some(format!(
                "mode `{mode}` loses data, and this operator supports only `{SAFE_MODE}`. For a \
                 lesson, create a RaftLesson"
            ));
        }
        if is_lesson_mode() && !UNSAFE_MODES.contains(&mode.as_str()) {
            return Some(format!(
                "mode `{mode}` is not supported for a lesson; expected {}. For other modes, create \
                 a RaftCluster",
                UNSAFE_MODES.join(" or ")
            ));
        }
        None
    }
}

/// The volume of a server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage {
    /// The size.
    pub size: String,
    /// The storage class; the Kubernetes cluster's default if unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
}

impl Default for Storage {
    fn default() -> Self {
        Storage { size: "10Gi".to_owned(), class: None }
    }
}

/// The status of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// `Creating`, `Ready`, `Changing`, or `Stopped` if a user must make a decision.
    pub phase: String,
    /// The number of voters.
    pub replicas: usize,
    /// The leader.
    pub leader: String,
    /// The current mode.
    pub mode: String,
    /// The current step of the change in progress; `-` if there is none.
    pub step: String,
    /// What the operator is doing or waiting for.
    pub message: String,
    /// The message of the `Refused` condition or else of the `Warning` condition, for
    /// `kubectl get`.
    pub problem: String,
    /// The objects that remain if the resource is deleted, each with its purpose.
    pub kept: Vec<String>,
    /// The generation of the specification to which this status applies.
    pub observed_generation: i64,
    /// The conditions.
    pub conditions: Vec<Condition>,
}

/// A Kubernetes condition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Condition {
    /// `Ready`, `Refused` or `Warning`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// The machine-readable reason.
    pub reason: String,
    /// The human-readable message.
    pub message: String,
    /// When `status` last changed.
    pub last_transition_time: String,
}

impl<SpecType, StatusType> Resource for RaftCluster<SpecType, StatusType> {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind(_: &()) -> Cow<'_, str> {
        if is_lesson_mode() { "RaftLesson" } else { "RaftCluster" }.into()
    }

    fn group(_: &()) -> Cow<'_, str> {
        GROUP.into()
    }

    fn version(_: &()) -> Cow<'_, str> {
        VERSION.into()
    }

    fn plural(_: &()) -> Cow<'_, str> {
        if is_lesson_mode() { "raftlessons" } else { "raftclusters" }.into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
