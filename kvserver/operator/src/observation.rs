//! Observes a cluster: first through Kubernetes, then through its servers.

use crate::api::{Api, StepError, check_owner};
use crate::certificates::{self, Certificates};
use crate::objects::{Objects, PORT, ROLE_KEY, SERVER_KEY, claim_phase, is_unused, template_of};
use crate::plan::{Failure, ObservedState, Record, Task, Volume};
use crate::refusal::{Reason, StepRefusal, failure, phase};
use crate::servers::Servers;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod};
use kube::{Resource, ResourceExt};
use raftlab_types::Server;
use std::collections::BTreeMap;

/// The observed state and the Kubernetes objects from which it was read.
pub(crate) struct Observation {
    /// The name of the cluster.
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) observed: ObservedState,
    pub(crate) record: Option<ConfigMap>,
    pub(crate) volumes: BTreeMap<Server, PersistentVolumeClaim>,
    pub(crate) pods: BTreeMap<Server, Pod>,
    pub(crate) servers: Servers,
    /// The volume for backups.
    pub(crate) backup_volume: Option<PersistentVolumeClaim>,
    pub(crate) tasks: TaskPods,
}

/// The key of the record in its config map.
pub(crate) const RECORD_KEY: &str = "record";
/// The key of the servers' subdomain in the same config map. Without it, the subdomain is the
/// cluster's name.
pub(crate) const SUBDOMAIN_KEY: &str = "subdomain";
/// The commands that can take a backup. Clusters that run the first release do not support
/// `backup`, so their keys are exported instead.
pub(crate) const BACKUP_COMMANDS: [&str; 2] = ["backup", "export"];

/// Reads the config map that holds the record, and sets the subdomain that is stored there.
pub(crate) async fn read_record(
    api: &Api,
    objects: &mut Objects<'_>,
) -> Result<Option<ConfigMap>, StepError> {
    let Some(map) = api.get::<ConfigMap>(&objects.record_name()).await? else { return Ok(None) };
    let get_entry = |key| map.data.as_ref()?.get(key);
    check_owner(&map, &objects.name(), get_entry(RECORD_KEY).is_some())?;
    objects.subdomain = get_entry(SUBDOMAIN_KEY).cloned().unwrap_or_else(|| objects.name());
    Ok(Some(map))
}

/// Parses the record in a config map.
fn parse_record(
    map: Option<&ConfigMap>,
    objects: &Objects<'_>,
) -> Result<Option<Record>, StepError> {
    let Some(text) = map.and_then(|map| map.data.as_ref()?.get(RECORD_KEY)) else {
        return Ok(None);
    };
    serde_json::from_str(text).map(Some).map_err(|error| {
        let name = objects.record_name();
        StepError::refused(format!("Cannot parse the config map {name}: {error}. Restore it"))
    })
}

/// The pods that run to completion.
pub(crate) struct TaskPods {
    /// The pods that take the backup before an image change, in the order they are tried.
    pub(crate) backups: [Option<Pod>; 2],
    /// The pod that checks the desired image.
    pub(crate) image_check: Option<Pod>,
    /// The pod that creates a new cluster from one volume.
    pub(crate) recovery: Option<Pod>,
    /// The pods that are no longer needed.
    pub(crate) finished: Vec<Pod>,
}

impl TaskPods {
    /// Finds the pod of each current task by its name. Any other task pod is no longer needed.
    fn find(pods: &[Pod], objects: &Objects<'_>, record: Option<&Record>) -> TaskPods {
        let find_pod = |name: &str| pods.iter().find(|pod| pod.name_any() == name).cloned();
        let backups = BACKUP_COMMANDS.map(|command| find_pod(&objects.task_name(command)));
        let image_check = find_pod(&objects.image_check_name());
        let recovery = record.and_then(|record| {
            let recovery = record.recovery.filter(|recovery| !recovery.done)?;
            find_pod(&objects.recovery_name(recovery.server, record.last_id))
        });

        let current = backups.iter().flatten().chain(&image_check).chain(&recovery);
        let current_names: Vec<String> = current.map(ResourceExt::name_any).collect();
        let mut finished = Vec::new();
        for pod in pods {
            let is_task = pod.labels().get(ROLE_KEY).is_some_and(|role| role == "task");
            if is_task && (!current_names.contains(&pod.name_any()) || is_stale_task(pod, objects))
            {
                finished.push(pod.clone());
            }
        }
        TaskPods { backups, image_check, recovery, finished }
    }
}

impl Observation {
    pub(crate) async fn collect(
        api: &Api,
        objects: &mut Objects<'_>,
        map: Option<ConfigMap>,
        cached_certificates: &mut Option<Certificates>,
    ) -> Result<Observation, StepError> {
        let record = parse_record(map.as_ref(), objects)?;

        // Read the volumes and the pods from Kubernetes.
        let claims: Vec<PersistentVolumeClaim> = api.list(&objects.selector()).await?;
        let backup_volume =
            claims.iter().find(|claim| claim.name_any() == objects.backup_volume_name()).cloned();
        let volumes = by_server(claims);
        let all_pods: Vec<Pod> = api.list(&objects.selector()).await?;
        let tasks = TaskPods::find(&all_pods, objects, record.as_ref());
        let recovered = tasks.recovery.as_ref().is_some_and(|pod| phase(pod) == "Succeeded");
        let pods = by_server(all_pods);

        // Ask the servers that are running for their status.
        let certificates =
            certificates::prepare(api, objects, record.as_ref(), cached_certificates.take())
                .await?;
        let running = pods.iter().filter(|(_, pod)| is_running(pod));
        let addresses =
            running.filter_map(|(server, pod)| Some((*server, address(pod)?))).collect();
        let servers = Servers::query(
            &objects.cluster_name(),
            addresses,
            certificates.tls.clone(),
            record.as_ref(),
        )
        .await;
        *cached_certificates = Some(certificates);

        // Reduce all that to what the plan needs.
        let mut observed_pods = BTreeMap::new();
        for (server, pod) in &pods {
            let is_server_ready = servers.statuses.get(server).is_some_and(|status| status.ready);
            observed_pods.insert(*server, observe_pod(pod, is_server_ready, objects));
        }
        let observed = ObservedState {
            record,
            volumes: volumes
                .iter()
                .map(|(server, claim)| (*server, observe_volume(claim, objects)))
                .collect(),
            pods: observed_pods,
            cluster: servers.cluster_state(),
            erased: servers.erased.clone(),
            refused_pods: Default::default(),
            image_check: match &tasks.image_check {
                Some(pod) if failure(pod) == Some(Failure::Image) => Task::Failed,
                _ => task_state(std::slice::from_ref(&tasks.image_check)),
            },
            backup: task_state(&tasks.backups),
            recovered,
        };
        let name = objects.name();
        Ok(Observation {
            name,
            namespace: api.namespace.clone(),
            observed,
            record: map,
            volumes,
            pods,
            servers,
            backup_volume,
            tasks,
        })
    }

    /// Returns the first volume or pod that Kubernetes has accepted but cannot provide.
    pub(crate) async fn find_refusal(&self, api: &Api) -> Result<Option<StepRefusal>, StepError> {
        let mut claims: Vec<_> = self.volumes.values().collect();
        if self.observed.backup == Task::Running
            && let Some(claim) = &self.backup_volume
        {
            claims.push(claim);
        }
        for claim in claims.into_iter().filter(|claim| claim_phase(claim) == Some("Pending")) {
            let events = api.events(&claim.uid().unwrap_or_default()).await?;
            if let Some(refusal) = StepRefusal::from_claim_events(&claim.name_any(), &events) {
                return Ok(Some(refusal));
            }
        }

        // Check the pods. Skip backups that have started: a failed one is retried with another
        // command, and is reported separately.
        let TaskPods { backups, image_check, recovery, .. } = &self.tasks;
        let backups = backups.iter().flatten().filter(|pod| phase(pod) == "Pending");
        for pod in self.pods.values().chain(image_check).chain(backups).chain(recovery) {
            let refusal = if failure(pod) == Some(Failure::Stuck) {
                let events = api.events(&pod.uid().unwrap_or_default()).await?;
                StepRefusal::from_pod_events(pod, &events)
            } else {
                StepRefusal::from_pod(pod)
            };
            let Some(mut refusal) = refusal else { continue };
            if refusal.reason == Reason::Crashing && self.is_replaceable(pod) {
                refusal.message += ". Only if its files are lost for good, delete its volume claim";
            }
            return Ok(Some(refusal));
        }
        Ok(None)
    }

    /// Whether a pod that does not run is a server's, and a voter that has its files responds.
    fn is_replaceable(&self, pod: &Pod) -> bool {
        let mut voters = self.observed.cluster.iter().flat_map(|cluster| &cluster.voters);
        pod.labels().contains_key(SERVER_KEY)
            && voters.any(|voter| self.servers.statuses.contains_key(voter))
    }
}

/// Whether a pod lacks its image, which the spec's new pull policy may provide.
fn needs_new_pull_policy(pod: &Pod, objects: &Objects<'_>) -> bool {
    let policy =
        pod.spec.as_ref().and_then(|spec| spec.containers.first()?.image_pull_policy.as_deref());
    failure(pod) == Some(Failure::Image) && policy != Some(objects.pull_policy())
}

/// Whether a task's pod has not started or has failed, and the spec has changed since it was created.
fn is_stale_task(pod: &Pod, objects: &Objects<'_>) -> bool {
    let has_old_settings = template_of(pod).settings != objects.template().settings;
    matches!(phase(pod), "Pending" | "Failed")
        && (has_old_settings || needs_new_pull_policy(pod, objects))
}

/// Returns what the plan needs to know about a server's pod.
fn observe_pod(pod: &Pod, is_server_ready: bool, objects: &Objects<'_>) -> crate::plan::Pod {
    crate::plan::Pod {
        template: template_of(pod),
        failure: failure(pod),
        running: is_running(pod),
        ready: is_ready(pod) && is_server_ready,
        terminating: pod.metadata.deletion_timestamp.is_some(),
        finished: needs_new_pull_policy(pod, objects)
            || matches!(phase(pod), "Failed" | "Succeeded"),
    }
}

/// Returns what the plan needs to know about a server's volume.
fn observe_volume(claim: &PersistentVolumeClaim, objects: &Objects<'_>) -> Volume {
    Volume {
        uid: claim.uid().unwrap_or_default(),
        terminating: claim.metadata.deletion_timestamp.is_some()
            || claim_phase(claim) == Some("Lost"),
        outdated: objects.is_outdated(claim),
        unused: is_unused(claim),
    }
}

/// Returns the address at which the operator reaches a pod's server.
fn address(pod: &Pod) -> Option<String> {
    let ip = pod.status.as_ref()?.pod_ip.as_ref()?;
    Some(if ip.contains(':') { format!("[{ip}]:{PORT}") } else { format!("{ip}:{PORT}") })
}

/// Groups objects by their server label.
fn by_server<K: Resource>(objects: Vec<K>) -> BTreeMap<Server, K> {
    let mut by_server = BTreeMap::new();
    for object in objects {
        if let Some(label) = object.labels().get(SERVER_KEY)
            && let Ok(server) = label.parse()
        {
            by_server.insert(server, object);
        }
    }
    by_server
}

fn is_running(pod: &Pod) -> bool {
    let containers = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    containers
        .into_iter()
        .flatten()
        .any(|container| container.state.as_ref().is_some_and(|state| state.running.is_some()))
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions
        .into_iter()
        .flatten()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns the state of a task for which these pods are tried in order.
fn task_state(pods: &[Option<Pod>]) -> Task {
    let phases: Vec<_> = pods.iter().map(|pod| pod.as_ref().map(phase)).collect();
    if phases.contains(&Some("Succeeded")) {
        Task::Complete
    } else if phases.iter().all(|phase| *phase == Some("Failed")) {
        Task::Failed
    } else if phases.iter().any(|phase| phase.is_some_and(|phase| phase != "Failed")) {
        Task::Running
    } else {
        Task::None
    }
}
