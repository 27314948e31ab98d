//! Manages all clusters concurrently, each in its own task.

use crate::act::execute_step;
use crate::api::{Api, NOT_FOUND, StepError, has_status};
use crate::certificates::Certificates;
use crate::objects::{Objects, is_ipv4_only};
use crate::observation::{Observation, read_record};
use crate::plan::{DesiredState, Step, plan};
use crate::refusal::StepRefusal;
use crate::report::{NO_STEP, StepMessage, explain_problem, messages_after, messages_before};
use crate::resource::RaftCluster;
use crate::status::{Round, publish};
use crate::stored_cluster::StoredCluster;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use raftlab_types::Server;
use std::collections::{BTreeMap, BTreeSet};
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
/// A refusal that has not been repeated for this long concerns a pod that is no longer needed.
const REFUSAL_LIFETIME: Duration = RETRY_INTERVAL.saturating_mul(3);

/// Manages all clusters in the namespace. Must be called inside a `LocalSet`.
///
/// # Errors
/// Returns an error if the resource type is not installed or permissions are missing.
pub async fn run(api: Api) -> Result<(), StepError> {
    let mut cluster_tasks: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
    loop {
        match api.list::<StoredCluster>("").await {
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
            Err(StepError::Kubernetes(error)) if has_status(&error, NOT_FOUND) => {
                let message = format!("{error}. Apply all of the operator's manifests");
                return Err(StepError::refused(message));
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
    /// The servers whose pods Kubernetes has refused.
    refused_pods: BTreeMap<Server, RefusedPod>,
}

struct RefusedPod {
    refusal: StepRefusal,
    /// When Kubernetes last refused it.
    refused_at: Instant,
}

impl RoundState {
    /// Forgets the refusals of pods that exist by now or are no longer needed.
    fn expire_refusals(&mut self, observation: &Observation) {
        self.refused_pods.retain(|server, pod| {
            !observation.pods.contains_key(server) && pod.refused_at.elapsed() < REFUSAL_LIFETIME
        });
    }

    /// Returns the servers whose pods are not due for another attempt yet.
    fn recently_refused(&self) -> BTreeSet<Server> {
        let recent =
            self.refused_pods.iter().filter(|(_, pod)| pod.refused_at.elapsed() < RETRY_INTERVAL);
        recent.map(|(server, _)| *server).collect()
    }

    /// Returns whether a step repeats one that has failed and has already been reported. Forgets
    /// the last round's failure, unless the step is for a refused pod.
    fn take_retry(&mut self, step: &Step) -> bool {
        if let Step::CreatePod(server, _) = step
            && self.refused_pods.contains_key(server)
        {
            return true;
        }
        let failed_step = self.failed_step.take();
        failed_step.as_ref() == Some(step)
    }
}

/// Manages one cluster until its resource is deleted.
async fn manage(api: Api, name: String, uid: String) {
    let mut round_state = RoundState::default();
    let mut last_error = None;
    loop {
        let result = match api.get::<StoredCluster>(&name).await {
            // While finalizers delay the deletion, do not recreate what Kubernetes is removing.
            Ok(Some(cluster)) if cluster.metadata.deletion_timestamp.is_some() => return,
            Ok(Some(cluster)) if cluster.uid().as_ref() == Some(&uid) => {
                run_round_or_report(&api, cluster, &mut round_state).await
            }
            // The resource is gone, or another one has taken its name.
            Ok(_) => return,
            Err(error) => Err(error),
        };

        // Log an error once, not in every round.
        let error = result.as_ref().err().map(ToString::to_string);
        if error != last_error
            && let Some(error) = &error
        {
            tracing::warn!("{name}: {error}");
        }
        last_error = error;
        sleep(result.unwrap_or(STABLE_INTERVAL)).await;
    }
}

/// Like [`run_round`], but publishes a refusal in the status instead of returning it.
async fn run_round_or_report(
    api: &Api,
    stored: StoredCluster,
    round_state: &mut RoundState,
) -> Result<Duration, StepError> {
    let spec = stored.parse_spec();
    let cluster = &mut stored.with_spec(spec.clone().ok());
    let result = match spec {
        Ok(_) => run_round(api, cluster, round_state).await,
        Err(refusal) => Err(StepError::Refused(refusal)),
    };
    match result {
        Err(StepError::Refused(refusal)) => {
            let message = StepMessage::new(NO_STEP, refusal.message.clone());
            publish(api, cluster, None, message, Some(&refusal)).await?;
            Ok(STABLE_INTERVAL)
        }
        result => result,
    }
}

fn desired_state(cluster: &RaftCluster, objects: &Objects<'_>) -> Result<DesiredState, StepError> {
    let spec = &cluster.spec;
    let recover = match &spec.recover_from {
        Some(server) => Some(server.parse().map_err(|_| {
            StepError::refused("spec.recoverFrom must be a server ID, for example s1".to_owned())
        })?),
        None => None,
    };
    if let Some(error) = spec.mode_error() {
        return Err(StepError::refused(error));
    }
    Ok(DesiredState {
        size: spec.replicas,
        template: objects.template(),
        backup: spec.backup,
        recover,
    })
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
        Err(StepError::Kubernetes(error)) if has_status(&error, NOT_FOUND) => {}
        result => results.push(result.map(drop)),
    }

    let first_error = results.into_iter().find_map(Result::err);
    match first_error {
        None => Ok(None),
        Some(StepError::Refused(refusal)) => Ok(Some(refusal)),
        Some(error) => Err(error),
    }
}

/// Deletes the pods of finished tasks, and a backup volume that would never get storage.
async fn clean_up_tasks(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
) -> Result<(), StepError> {
    for pod in &observation.tasks.finished {
        api.delete_if_unchanged(pod).await?;
    }

    if let Some(claim) = &observation.backup_volume
        && objects.is_outdated(claim)
    {
        // The pods that wait for the volume would keep it from being deleted.
        for pod in observation.tasks.backups.iter().flatten() {
            api.delete_if_unchanged(pod).await?;
        }
        api.delete_if_unchanged(claim).await?;
    }
    Ok(())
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

    // Forget earlier failures if the user has changed the spec.
    if round_state.generation != cluster.metadata.generation {
        round_state.generation = cluster.metadata.generation;
        round_state.failed_step = None;
        round_state.refused_pods.clear();
    }

    // Observe the cluster, and maintain the objects that the plan does not deal with.
    let record = read_record(api, &mut objects).await?;
    let service_refusal = create_services(api, &objects, record.is_none()).await?;
    objects.is_ipv4_only = api.get(&objects.subdomain).await?.as_ref().is_some_and(is_ipv4_only);
    let mut observation =
        Observation::collect(api, &mut objects, record, &mut round_state.certificates).await?;
    clean_up_tasks(api, &objects, &observation).await?;
    round_state.expire_refusals(&observation);
    observation.observed.refused_pods = round_state.recently_refused();

    // Select the step, and the most important problem to report with it.
    let step = plan(&observation.observed, &desired_state);
    let refusal = if let Step::Stop(problem) = &step {
        Some(explain_problem(problem, &observation))
    } else if let Some(pod) = round_state.refused_pods.values().next() {
        Some(pod.refusal.clone())
    } else {
        observation.find_refusal(api).await?.or(service_refusal)
    };

    let round = Round { observation: &observation, step: &step };
    execute_and_report(api, cluster, &objects, round, refusal, round_state).await
}

/// Executes a step and reports it, together with a problem that is already known. Returns the delay
/// until the next round.
async fn execute_and_report(
    api: &Api,
    cluster: &mut RaftCluster,
    objects: &Objects<'_>,
    round: Round<'_>,
    refusal: Option<StepRefusal>,
    round_state: &mut RoundState,
) -> Result<Duration, StepError> {
    let Round { observation, step } = round;
    let mut messages = messages_before(step, observation);
    let StepMessage { step_name, text } = match messages.last() {
        Some(message) => message.clone(),
        None => StepMessage::new(NO_STEP, "Updating the record of the servers".to_owned()),
    };

    // Announce the step, unless it is a retry. While waiting, report the known problem instead.
    if let (Some(refusal), Step::Wait(_)) = (&refusal, step) {
        messages = vec![StepMessage::new(step_name, refusal.message.clone())];
    }
    let is_retry = round_state.take_retry(step);
    if !is_retry {
        for message in messages {
            publish(api, cluster, Some(round), message, refusal.as_ref()).await?;
        }
    }

    let Err(error) = execute_step(api, objects, observation, step).await else {
        for message in messages_after(step) {
            publish(api, cluster, Some(round), message, refusal.as_ref()).await?;
        }
        if let Step::Write(_) = step {
            // Try the refused pods again, because their servers may have new templates.
            round_state.refused_pods.clear();
        }
        return Ok(delay_after(step, refusal.as_ref()));
    };

    // The step has failed. Decide what to report.
    let (text, refusal) = match (error, step) {
        // These errors are expected while a new server is joining, so do not report them.
        (StepError::Transient(_), Step::Join(..) | Step::Write(_)) => return Ok(ACTIVE_INTERVAL),
        // The next round reports a refused pod, and goes on with the other servers.
        (StepError::Refused(refusal), Step::CreatePod(server, _)) => {
            round_state
                .refused_pods
                .insert(*server, RefusedPod { refusal, refused_at: Instant::now() });
            return Ok(ACTIVE_INTERVAL);
        }
        (StepError::Refused(refusal), _) => (refusal.message.clone(), Some(refusal)),
        (error, _) => (format!("{text}. Cannot proceed yet: {error}"), refusal),
    };
    publish(api, cluster, Some(round), StepMessage::new(step_name, text), refusal.as_ref()).await?;
    round_state.failed_step = Some(step.clone());
    Ok(STABLE_INTERVAL)
}

/// Returns the delay after a successful step. It is long if the cluster is up to date, or if only a
/// user can end the wait.
fn delay_after(step: &Step, refusal: Option<&StepRefusal>) -> Duration {
    match step {
        Step::Done => STABLE_INTERVAL,
        Step::Wait(_) | Step::Stop(_) if refusal.is_some() => STABLE_INTERVAL,
        _ => ACTIVE_INTERVAL,
    }
}
