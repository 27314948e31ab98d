//! Observes a cluster: first through Kubernetes, then through its servers.

use crate::api::{Api, StepError};
use crate::certificates::{self, Certificates};
use crate::objects::{Objects, PORT, role_key, server_key, template_key};
use crate::plan::{Backup, Observed, Record, Volume};
use crate::servers::Servers;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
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
    /// The pod that creates a new cluster from one volume.
    pub(crate) recovery: Option<Pod>,
    /// Finished task pods that are no longer needed.
    pub(crate) finished_tasks: Vec<Pod>,
}

/// The key of the record in its config map.
pub(crate) const RECORD_KEY: &str = "record";
/// The commands that can take a backup. Clusters that run the first release do not support `backup`, so their keys are
/// exported instead.
pub(crate) const BACKUP_COMMANDS: [&str; 2] = ["backup", "export"];

impl Observation {
    pub(crate) async fn collect(
        api: &Api,
        objects: &Objects<'_>,
        known: &mut Option<Certificates>,
    ) -> Result<Observation, StepError> {
        let map: Option<ConfigMap> = api.get(&objects.record_name()).await?;
        let text = map.as_ref().and_then(|map| map.data.as_ref()?.get(RECORD_KEY));
        let record: Option<Record> =
            text.map(|text| serde_json::from_str(text)).transpose().map_err(|why| {
                StepError::Refused(format!("cannot parse the config map {}: {why}", objects.record_name()))
            })?;
        let volumes = by_server(api.list(&objects.selector()).await?);
        let all: Vec<Pod> = api.list(&objects.selector()).await?;
        let named = |name: &str| all.iter().find(|pod| pod.name_any() == name).cloned();
        let backups = BACKUP_COMMANDS.map(|what| named(&objects.task_name(what)));
        let recovery = record.as_ref().and_then(|record| {
            let recovery = record.recovery.filter(|recovery| !recovery.done)?;
            named(&objects.recovery_name(recovery.server, record.given))
        });
        let recovered = recovery.as_ref().is_some_and(|pod| phase(pod) == "Succeeded");
        let serves = [&backups[0], &backups[1], &recovery].map(|pod| pod.as_ref().map(ResourceExt::name_any));
        let is_over = |pod: &&Pod| {
            pod.labels().get(&role_key()).is_some_and(|role| role == "task")
                && !serves.contains(&Some(pod.name_any()))
        };
        let over = all.iter().filter(is_over).cloned().collect();
        let pods = by_server(all);

        let with_volume = record.iter().flat_map(|record| record.volumes.keys().copied());
        let certificates = certificates::prepare(api, objects, with_volume, known.take()).await?;
        let address = |(server, pod): (&Server, &Pod)| {
            let ip = pod.status.as_ref()?.pod_ip.as_ref()?;
            Some((*server, if ip.contains(':') { format!("[{ip}]:{PORT}") } else { format!("{ip}:{PORT}") }))
        };
        let addresses = pods.iter().filter(|(_, pod)| is_running(pod)).filter_map(address).collect();
        let servers = Servers::query(&objects.cluster_name(), addresses, certificates.tls.clone()).await;
        *known = Some(certificates);

        let template = objects.template();
        let pod = |(server, pod): (&Server, &Pod)| {
            let seen = crate::plan::Pod {
                up_to_date: pod.annotations().get(&template_key()) == Some(&template),
                running: is_running(pod),
                ready: is_ready(pod) && servers.statuses.get(server).is_some_and(|status| status.ready),
                terminating: pod.metadata.deletion_timestamp.is_some(),
                finished: matches!(phase(pod), "Failed" | "Succeeded"),
            };
            (*server, seen)
        };
        let volume = |(server, volume): (&Server, &PersistentVolumeClaim)| {
            let ends = volume.metadata.deletion_timestamp.is_some()
                || volume.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost");
            (*server, Volume { uid: volume.uid().unwrap_or_default(), terminating: ends })
        };
        let observed = Observed {
            record,
            volumes: volumes.iter().map(volume).collect(),
            pods: pods.iter().map(pod).collect(),
            cluster: servers.cluster_state(),
            backup: backup_state(&backups),
            recovered,
        };
        Ok(Observation {
            observed,
            record: map,
            volumes,
            pods,
            servers,
            backups,
            recovery,
            finished_tasks: over,
            name: objects.name(),
        })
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

fn backup_state(pods: &[Option<Pod>; 2]) -> Backup {
    let phases = pods.each_ref().map(|pod| pod.as_ref().map(phase));
    if phases.contains(&Some("Succeeded")) {
        Backup::Complete
    } else if phases.iter().all(|phase| *phase == Some("Failed")) {
        Backup::Failed
    } else if phases.iter().any(|phase| phase.is_some_and(|phase| phase != "Failed")) {
        Backup::Running
    } else {
        Backup::None
    }
}

/// A pod that is still terminating this many seconds after its grace period is assumed to be on an unresponsive node.
const TERMINATION_SLACK_SECONDS: i64 = 60;

/// Returns the reason Kubernetes gives for a pod failing to run or to terminate, falling back to its program's last
/// output.
pub(crate) fn pod_problem(pod: &Pod) -> Option<String> {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
    let ends = pod.metadata.deletion_timestamp.as_ref().map(|ends| ends.0.as_second());
    if let (Some(node), Some(ends)) = (node, ends)
        && Timestamp::now().as_second() > ends + TERMINATION_SLACK_SECONDS
    {
        return Some(format!(
            "its node {node} is not responding. If the node is permanently lost, run: kubectl delete node {node}"
        ));
    }
    let status = pod.status.as_ref()?;
    let container = status.container_statuses.as_ref().and_then(|containers| containers.first());
    let ended = container.and_then(|container| {
        let states = [container.state.as_ref(), container.last_state.as_ref()];
        states.into_iter().flatten().find_map(|state| state.terminated.as_ref()?.message.clone())
    });
    let waits = container.and_then(|container| {
        let waits = container.state.as_ref()?.waiting.as_ref()?;
        waits.message.clone().or(waits.reason.clone())
    });
    let unscheduled =
        status.conditions.iter().flatten().find(|one| one.type_ == "PodScheduled" && one.status == "False");
    let why = ended.or(waits).or_else(|| unscheduled?.message.clone())?;
    // The last line contains the error.
    Some(why.trim().lines().last()?.to_owned())
}
