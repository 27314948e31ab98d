//! Manages all clusters concurrently, each in its own task.

use crate::act::execute_step;
use crate::api::{Api, StepError, has_status};
use crate::certificates::Certificates;
use crate::objects::Objects;
use crate::observation::Observation;
use crate::plan::{Desired, Step, plan};
use crate::report::{NO_STEP, Progress, messages_after, messages_before, publish};
use crate::resource::RaftCluster;
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// Interval between rounds while the cluster is changing.
const CHANGING_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between rounds while the cluster is stable.
const STABLE_INTERVAL: Duration = Duration::from_secs(2);

/// Manages all clusters in the namespace. Must be called inside a `LocalSet`.
///
/// # Errors
/// Returns an error if the resource type is not installed or permissions are missing.
pub async fn run(api: Api) -> Result<(), StepError> {
    let mut managed: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
    loop {
        match api.list::<RaftCluster>("").await {
            Ok(clusters) => {
                managed.retain(|_, task| !task.is_finished());
                for cluster in clusters {
                    let (name, uid) = (cluster.name_any(), cluster.uid().unwrap_or_default());
                    managed.entry(uid.clone()).or_insert_with(|| spawn_local(manage(api.clone(), name, uid)));
                }
            }
            Err(StepError::Kubernetes(why)) if has_status(&why, 403) || has_status(&why, 404) => {
                return Err(StepError::Refused(format!("{why}. Apply all of the operator's manifests")));
            }
            Err(why) => tracing::warn!("{why}"),
        }
        sleep(STABLE_INTERVAL).await;
    }
}

/// State that is kept between rounds. Losing it only causes some messages and requests to be repeated.
#[derive(Default)]
struct RoundState {
    certificates: Option<Certificates>,
    /// The step that failed in the last round and has been reported.
    failed: Option<Step>,
}

/// Manages one cluster until its resource is deleted.
async fn manage(api: Api, name: String, uid: String) {
    let (mut memory, mut told) = (RoundState::default(), String::new());
    let (mut rounds, mut generation) = (0_u32, None);
    loop {
        let pause = match api.get::<RaftCluster>(&name).await {
            Ok(Some(cluster)) if cluster.uid().as_ref() == Some(&uid) => {
                // Periodically restore objects that a user may have deleted.
                let furnish = rounds.is_multiple_of(100) || generation != cluster.metadata.generation;
                (rounds, generation) = (rounds + 1, cluster.metadata.generation);
                run_round(&api, cluster, furnish, &mut memory).await
            }
            Ok(_) => return,
            Err(why) => Err(why),
        };
        let why = pause.as_ref().err().map(ToString::to_string).unwrap_or_default();
        if why != told && !why.is_empty() {
            tracing::warn!("{name}: {why}");
        }
        told = why;
        sleep(pause.unwrap_or(STABLE_INTERVAL)).await;
    }
}

/// Runs one round: observes the cluster, selects a step and executes it. Returns the delay until the next round.
async fn run_round(
    api: &Api,
    mut cluster: RaftCluster,
    furnish: bool,
    memory: &mut RoundState,
) -> Result<Duration, StepError> {
    let spec = &cluster.spec;
    let recover = spec.recover_from.as_ref().map(|server| server.parse());
    let wrong = match &recover {
        Some(Err(_)) => Some("spec.recoverFrom must be a server ID, for example s1".to_owned()),
        _ => spec.mode_error(),
    };
    if let Some(why) = wrong {
        publish(api, &mut cluster, None, (NO_STEP, why), None, Progress::Stopped).await?;
        return Ok(STABLE_INTERVAL);
    }
    let wanted = Desired { size: spec.replicas, backup: spec.backup, recover: recover.and_then(Result::ok) };
    let copy = cluster.clone();
    let objects = Objects(&copy);
    if furnish {
        for service in objects.services() {
            api.create(&service).await?;
        }
        match api.create(&objects.disruption_budget()).await {
            Err(StepError::Kubernetes(why)) if has_status(&why, 404) => {
                tracing::warn!(
                    "Kubernetes is older than 1.21 and does not support the operator's disruption budget, \
                     so draining nodes may stop several servers at once"
                );
            }
            made => made?,
        }
    }
    let look = Observation::collect(api, &objects, &mut memory.certificates).await?;
    for pod in &look.finished_tasks {
        api.delete(pod, false).await?;
    }
    let step = plan(&look.observed, &wanted);
    let progress = match step {
        Step::Done => Progress::Done,
        Step::Stop(_) => Progress::Stopped,
        _ => Progress::Goes,
    };
    let words = messages_before(&step, &look);
    let failed = memory.failed.take();
    if failed.as_ref() != Some(&step) {
        for word in words.iter().cloned() {
            publish(api, &mut cluster, Some(&look), word, None, progress).await?;
        }
    }
    let (name, text) = words.into_iter().last().unwrap_or((NO_STEP, String::new()));
    match execute_step(api, &objects, &look, &step).await {
        Ok(()) => {
            for word in messages_after(&step) {
                publish(api, &mut cluster, Some(&look), word, None, progress).await?;
            }
        }
        // These errors are expected while a new server is joining, so do not report them.
        Err(StepError::Transient(_)) if matches!(step, Step::Join(..) | Step::Write(_)) => {}
        Err(StepError::Transient(why)) => {
            publish(
                api,
                &mut cluster,
                Some(&look),
                (name, format!("{text}. Cannot proceed yet: {why}")),
                None,
                progress,
            )
            .await?;
            memory.failed = Some(step);
            return Ok(STABLE_INTERVAL);
        }
        Err(StepError::Refused(why)) => {
            publish(api, &mut cluster, Some(&look), (name, text), Some(&why), progress).await?;
            memory.failed = Some(step);
            return Ok(STABLE_INTERVAL);
        }
        Err(why) => return Err(why),
    }
    Ok(if progress == Progress::Goes { CHANGING_INTERVAL } else { STABLE_INTERVAL })
}
