//! Manages all clusters concurrently, each in its own task.

use crate::act::execute_step;
use crate::api::{Api, StepError, has_status};
use crate::certificates::Certificates;
use crate::objects::Objects;
use crate::observation::{Observation, read_record};
use crate::plan::{DesiredState, Step, plan};
use crate::refusal::StepRefusal;
use crate::report::{NO_STEP, explain_problem, messages_after, messages_before};
use crate::resource::RaftCluster;
use crate::status::publish;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// Interval between rounds while the cluster is changing.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between rounds while the cluster is stable.
const STABLE_INTERVAL: Duration = Duration::from_secs(2);
/// How long the plan continues without a pod that Kubernetes has refused. Longer than any interval
/// between rounds.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Manages all clusters in the namespace. Must be called inside a `LocalSet`.
///
/// # Errors
/// Returns an error if the resource type is not installed or permissions are missing.
pub async fn run(api: Api) -> Result<(), StepError> {
    let mut cluster_tasks: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
    loop {
        match api.list::<RaftCluster>("").await {
            Ok(clusters) => {
                cluster_tasks.retain(|_, task| !task.is_finished());
                for cluster in clusters {
                    let name = cluster.name_any();
                    let uid = cluster.uid().unwrap_or_default();
                    cluster_tasks
                        .entry(uid.clone())
                        .or_insert_with(|| spawn_local(manage(api.clone(), name, uid)));
                }
            }
            Err(StepError::Kubernetes(error)) if has_status(&error, 404) => {
                let message = format!("{error}. Apply all of the operator's manifests");
                return Err(StepError::Refused(StepRefusal::general(message)));
            }
            Err(error @ StepError::Refused(_)) => return Err(error),
            Err(error) => tracing::warn!("{error}"),
        }
        sleep(STABLE_INTERVAL).await;
    }
}

/// State that is kept between rounds. Losing it only causes some messages and requests to be
/// repeated.
#[derive(Default)]
struct RoundState {
    certificates: Option<Certificates>,
    /// The generation of the spec to which the following fields apply.
    generation: Option<i64>,
    /// The step that failed in the last round and has been reported.
    failed_step: Option<Step>,
    /// The servers whose pods Kubernetes has refused, and when it last did.
    refused_pods: BTreeMap<Server, (StepRefusal, Instant)>,
}

/// Manages one cluster until its resource is deleted.
async fn manage(api: Api, name: String, uid: String) {
    let mut round_state = RoundState::default();
    let mut last_error = String::new();
    loop {
        let delay = match api.get::<RaftCluster>(&name).await {
            Ok(Some(mut cluster)) if cluster.uid().as_ref() == Some(&uid) => {
                match run_round(&api, &mut cluster, &mut round_state).await {
                    Err(StepError::Refused(error)) => {
                        let message = (NO_STEP, error.message.clone());
                        publish(&api, &mut cluster, None, message, Some(&error))
                            .await
                            .map(|()| STABLE_INTERVAL)
                    }
                    other => other,
                }
            }
            Ok(_) => return,
            Err(error) => Err(error),
        };
        let error = delay.as_ref().err().map(ToString::to_string).unwrap_or_default();
        if error != last_error && !error.is_empty() {
            tracing::warn!("{name}: {error}");
        }
        last_error = error;
        sleep(delay.unwrap_or(STABLE_INTERVAL)).await;
    }
}

fn desired_state(cluster: &RaftCluster, objects: &Objects<'_>) -> Result<DesiredState, StepError> {
    let spec = &cluster.spec;
    let refuse = |reason| StepError::Refused(StepRefusal::general(reason));
    let recover = spec.recover_from.as_ref().map(|server| server.parse()).transpose();
    let recover = recover
        .map_err(|_| refuse("spec.recoverFrom must be a server ID, for example s1".to_owned()))?;
    match spec.mode_error() {
        Some(error) => Err(refuse(error)),
        None => Ok(DesiredState {
            size: spec.replicas,
            template: objects.template(),
            backup: spec.backup,
            recover,
        }),
    }
}

/// Creates the services and the disruption budget if they are missing. Returns the first refusal;
/// the servers can be managed in spite of it, unless they are new and would have no host names.
async fn create_services(
    api: &Api,
    objects: &Objects<'_>,
    is_new: bool,
) -> Result<Option<StepRefusal>, StepError> {
    let existing: Vec<Service> = api.list(&objects.selector()).await?;
    let mut results = Vec::new();
    for service in objects.services() {
        if existing.iter().all(|other| other.name_any() != service.name_any()) {
            match api.create(&service).await {
                Err(error) if is_new && service.name_any() == objects.subdomain => {
                    return Err(error);
                }
                result => results.push(result),
            }
        }
    }
    // Kubernetes 1.20 and earlier do not have this version of disruption budgets.
    match api.list::<PodDisruptionBudget>(&objects.selector()).await {
        Ok(budgets) if budgets.is_empty() => {
            results.push(api.create(&objects.disruption_budget()).await)
        }
        Err(StepError::Kubernetes(error)) if has_status(&error, 404) => {}
        result => results.push(result.map(drop)),
    }
    match results.into_iter().collect() {
        Ok(()) => Ok(None),
        Err(StepError::Refused(refusal)) => Ok(Some(refusal)),
        Err(error) => Err(error),
    }
}

/// Deletes the pods of finished tasks, and a backup volume that would never get storage.
async fn clean_up_tasks(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
) -> Result<(), StepError> {
    let outdated = observation.backup_volume.as_ref().filter(|claim| objects.is_outdated(claim));
    for pod in observation
        .finished_tasks
        .iter()
        .chain(observation.backups.iter().flatten().filter(|_| outdated.is_some()))
    {
        api.delete(pod, false).await?;
    }
    match outdated {
        Some(claim) if claim.metadata.deletion_timestamp.is_none() => api.delete(claim, true).await,
        _ => Ok(()),
    }
}

/// Runs one round: observes the cluster, selects a step and executes it. Returns the delay until
/// the next round.
async fn run_round(
    api: &Api,
    cluster: &mut RaftCluster,
    round_state: &mut RoundState,
) -> Result<Duration, StepError> {
    let resource = cluster.clone();
    let mut objects = Objects::new(&resource);
    let desired_state = desired_state(cluster, &objects)?;
    if round_state.generation != cluster.metadata.generation {
        (round_state.generation, round_state.failed_step) = (cluster.metadata.generation, None);
        round_state.refused_pods.clear();
    }
    let record = read_record(api, &mut objects).await?;
    let service_refusal = create_services(api, &objects, record.is_none()).await?;
    let mut observation =
        Observation::collect(api, &mut objects, record, &mut round_state.certificates).await?;
    clean_up_tasks(api, &objects, &observation).await?;

    // A refusal that has not been repeated concerns a pod that is no longer needed.
    round_state.refused_pods.retain(|server, (_, refused_at)| {
        !observation.pods.contains_key(server) && refused_at.elapsed() < 3 * RETRY_INTERVAL
    });
    let recent_refusals = round_state
        .refused_pods
        .iter()
        .filter(|(_, (_, refused_at))| refused_at.elapsed() < RETRY_INTERVAL);
    observation.observed.refused_pods = recent_refusals.map(|(server, _)| *server).collect();
    let step = plan(&observation.observed, &desired_state);
    let refusal = match (&step, round_state.refused_pods.values().next()) {
        (Step::Stop(problem), _) => Some(explain_problem(problem, &observation)),
        (_, Some((refusal, _))) => Some(refusal.clone()),
        _ => observation.find_refusal(api).await?.or(service_refusal),
    };
    execute_and_report(api, cluster, &objects, (&observation, &step), refusal, round_state).await
}

/// Executes a step and reports it, together with a problem that is already known.
async fn execute_and_report(
    api: &Api,
    cluster: &mut RaftCluster,
    objects: &Objects<'_>,
    round @ (observation, step): (&Observation, &Step),
    refusal: Option<StepRefusal>,
    round_state: &mut RoundState,
) -> Result<Duration, StepError> {
    let mut messages = messages_before(step, observation);
    let (name, text) = messages
        .last()
        .cloned()
        .unwrap_or((NO_STEP, "Updating the record of the servers".to_owned()));
    let is_idle = matches!(step, Step::Wait(_) | Step::Stop(_) | Step::Done);
    let is_retry = match step {
        Step::CreatePod(server, _) if round_state.refused_pods.contains_key(server) => true,
        _ => round_state.failed_step.take().as_ref() == Some(step),
    };
    if let (Some(refusal), Step::Wait(_)) = (&refusal, step) {
        messages = vec![(name, refusal.message.clone())];
    }
    for message in messages.into_iter().filter(|_| !is_retry) {
        publish(api, cluster, Some(round), message, refusal.as_ref()).await?;
    }
    let (text, refusal) = match execute_step(api, objects, observation, step).await {
        Ok(()) => {
            for message in messages_after(step) {
                publish(api, cluster, Some(round), message, refusal.as_ref()).await?;
            }
            if let Step::Write(_) = step {
                // The server may have a new template.
                round_state.refused_pods.clear();
            }
            let is_stable = *step == Step::Done || is_idle && refusal.is_some();
            return Ok(if is_stable { STABLE_INTERVAL } else { ACTIVE_INTERVAL });
        }
        // These errors are expected while a new server is joining, so do not report them.
        Err(StepError::Transient(_)) if matches!(step, Step::Join(..) | Step::Write(_)) => {
            return Ok(ACTIVE_INTERVAL);
        }
        Err(StepError::Refused(error)) => {
            if let Step::CreatePod(server, _) = step {
                round_state.refused_pods.insert(*server, (error, Instant::now()));
                return Ok(ACTIVE_INTERVAL);
            }
            (error.message.clone(), Some(error))
        }
        Err(error) => (format!("{text}. Cannot proceed yet: {error}"), refusal),
    };
    publish(api, cluster, Some(round), (name, text), refusal.as_ref()).await?;
    round_state.failed_step = Some(step.clone());
    Ok(STABLE_INTERVAL)
}
