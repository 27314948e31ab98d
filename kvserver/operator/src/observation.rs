//! Observes a cluster: first through Kubernetes, then through its servers.

use crate::api::{Api, StepError, check_owner};
use crate::certificates::{self, Certificates};
use crate::objects::{Objects, PORT, claim_phase, is_unused, role_key, server_key, template_of};
use crate::plan::{Failure, Observed, Record, Task, Volume};
use crate::refusal::{Refusal, failure};
use crate::servers::Servers;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod};
use kube::{Resource, ResourceExt};
use raftlab_types::Server;
use std::collections::BTreeMap;

/// The observed state and the Kubernetes objects from which it was read.
pub(crate) struct Observation {
    /// The name of the cluster.
    pub(crate) name: String,
    pub(crate) observed: Observed,
    pub(crate) record: Option<ConfigMap>,
    pub(crate) volumes: BTreeMap<Server, PersistentVolumeClaim>,
    pub(crate) pods: BTreeMap<Server, Pod>,
    pub(crate) servers: Servers,
    /// The pods that take the backup before an image change, in the order they are tried.
    pub(crate) backups: [Option<Pod>; 2],
    /// The volume for backups.
    pub(crate) backup_volume: Option<PersistentVolumeClaim>,
    /// The pod that checks the desired image.
    pub(crate) image_check: Option<Pod>,
    /// The pod that creates a new cluster from one volume.
    pub(crate) recovery: Option<Pod>,
    /// Finished task pods that are no longer needed.
    pub(crate) finished_tasks: Vec<Pod>,
}

/// The key of the record in its config map.
pub(crate) const RECORD_KEY: &str = "record";
/// The key of the servers' subdomain in the same config map. Without it, the subdomain is the cluster's name.
pub(crate) const SUBDOMAIN_KEY: &str = "subdomain";
/// The commands that can take a backup. Clusters that run the first release do not support `backup`, so their keys are
/// exported instead.
pub(crate) const BACKUP_COMMANDS: [&str; 2] = ["backup", "export"];

/// Reads the config map that holds the record, and sets the subdomain that is stored there.
pub(crate) async fn read_record(
    api: &Api,
    objects: &mut Objects<'_>,
) -> Result<Option<ConfigMap>, StepError> {
    let Some(map) = api.get::<ConfigMap>(&objects.record_name()).await? else { return Ok(None) };
    let entry = |key| map.data.as_ref()?.get(key);
    check_owner(&map, &objects.name(), entry(RECORD_KEY).is_some())?;
    objects.subdomain = entry(SUBDOMAIN_KEY).cloned().unwrap_or_else(|| objects.name());
    Ok(Some(map))
}

impl Observation {
    pub(crate) async fn collect(
        api: &Api,
        objects: &mut Objects<'_>,
        map: Option<ConfigMap>,
        known: &mut Option<Certificates>,
    ) -> Result<Observation, StepError> {
        let text = map.as_ref().and_then(|map| map.data.as_ref()?.get(RECORD_KEY));
        let record: Option<Record> =
            text.map(|text| serde_json::from_str(text)).transpose().map_err(|why| {
                let name = objects.record_name();
                StepError::Refused(Refusal::general(format!(
                    "Cannot parse the config map {name}: {why}. Restore it"
                )))
            })?;
        let claims: Vec<PersistentVolumeClaim> = api.list(&objects.selector()).await?;
        let backup_volume =
            claims.iter().find(|claim| claim.name_any() == objects.backup_volume_name()).cloned();
        let volumes = by_server(claims);
        let all: Vec<Pod> = api.list(&objects.selector()).await?;
        let named = |name: &str| all.iter().find(|pod| pod.name_any() == name).cloned();
        let backups = BACKUP_COMMANDS.map(|what| named(&objects.task_name(what)));
        let image_check = named(&objects.image_check_name());
        let recovery = record.as_ref().and_then(|record| {
            let recovery = record.recovery.filter(|recovery| !recovery.done)?;
            named(&objects.recovery_name(recovery.server, record.given))
        });
        let recovered = recovery.as_ref().is_some_and(|pod| phase(pod) == "Succeeded");
        let serves = [&backups[0], &backups[1], &image_check, &recovery]
            .map(|pod| pod.as_ref().map(ResourceExt::name_any));
        let is_over = |pod: &&Pod| {
            pod.labels().get(&role_key()).is_some_and(|role| role == "task")
                && !serves.contains(&Some(pod.name_any()))
        };
        let over = all.iter().filter(is_over).cloned().collect();
        let pods = by_server(all);

        let certificates = certificates::prepare(api, objects, record.as_ref(), known.take()).await?;
        let address = |(server, pod): (&Server, &Pod)| {
            let ip = pod.status.as_ref()?.pod_ip.as_ref()?;
            Some((*server, if ip.contains(':') { format!("[{ip}]:{PORT}") } else { format!("{ip}:{PORT}") }))
        };
        let addresses = pods.iter().filter(|(_, pod)| is_running(pod)).filter_map(address).collect();
        let servers = Servers::query(&objects.cluster_name(), addresses, certificates.tls.clone()).await;
        *known = Some(certificates);

        let pod = |(server, pod): (&Server, &Pod)| {
            let policy =
                pod.spec.as_ref().and_then(|spec| spec.containers.first()?.image_pull_policy.as_deref());
            // A different pull policy may provide the image.
            let can_retry = failure(pod) == Some(Failure::Image) && policy != Some(objects.pull_policy());
            let seen = crate::plan::Pod {
                template: template_of(pod),
                failure: failure(pod),
                running: is_running(pod),
                ready: is_ready(pod) && servers.statuses.get(server).is_some_and(|status| status.ready),
                terminating: pod.metadata.deletion_timestamp.is_some(),
                finished: can_retry || matches!(phase(pod), "Failed" | "Succeeded"),
            };
            (*server, seen)
        };
        let volume = |(server, volume): (&Server, &PersistentVolumeClaim)| {
            let terminating =
                volume.metadata.deletion_timestamp.is_some() || claim_phase(volume) == Some("Lost");
            (
                *server,
                Volume {
                    uid: volume.uid().unwrap_or_default(),
                    terminating,
                    outdated: objects.is_outdated(volume),
                    unused: is_unused(volume),
                },
            )
        };
        let observed = Observed {
            record,
            volumes: volumes.iter().map(volume).collect(),
            pods: pods.iter().map(pod).collect(),
            cluster: servers.cluster_state(),
            refused: Default::default(),
            image_check: match &image_check {
                Some(pod) if failure(pod) == Some(Failure::Image) => Task::Failed,
                _ => task_state(std::slice::from_ref(&image_check)),
            },
            backup: task_state(&backups),
            recovered,
        };
        Ok(Observation {
            observed,
            record: map,
            volumes,
            pods,
            servers,
            backups,
            backup_volume,
            image_check,
            recovery,
            finished_tasks: over,
            name: objects.name(),
        })
    }

    /// Returns the first volume or pod that Kubernetes has accepted but cannot provide.
    pub(crate) async fn find_refusal(&self, api: &Api) -> Result<Option<Refusal>, StepError> {
        let backup_volume = self.backup_volume.iter().filter(|_| self.observed.backup == Task::Running);
        let claims = self.volumes.values().chain(backup_volume);
        for claim in claims.filter(|claim| claim_phase(claim) == Some("Pending")) {
            let events = api.events(&claim.uid().unwrap_or_default()).await?;
            if let Some(refusal) = Refusal::from_claim_events(&claim.name_any(), &events) {
                return Ok(Some(refusal));
            }
        }
        // A failed backup is retried with another command, and has a message of its own.
        let backups = self.backups.iter().flatten().filter(|pod| phase(pod) == "Pending");
        let mut pods = self.pods.values().chain(&self.image_check).chain(backups).chain(&self.recovery);
        Ok(pods.find_map(Refusal::from_pod))
    }
}

/// Groups objects by their server label.
fn by_server<K: Resource>(objects: Vec<K>) -> BTreeMap<Server, K> {
    let server = |object: K| Some((object.labels().get(&server_key())?.parse().ok()?, object));
    objects.into_iter().filter_map(server).collect()
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("Pending")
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
    conditions.into_iter().flatten().any(|one| one.type_ == "Ready" && one.status == "True")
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
