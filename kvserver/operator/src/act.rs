//! Executes a step. The state may have changed since it was observed, so Kubernetes compares object
//! versions and the servers validate each request.

use crate::api::{Api, CLUSTER_KEY, Object, StepError};
use crate::certificates::provide_token;
use crate::objects::{JOIN_VARIABLE, Objects, claim_phase, is_unused};
use crate::observation::{BACKUP_COMMANDS, Observation, RECORD_KEY, SUBDOMAIN_KEY};
use crate::plan::{Record, StartMode, Step, Template, WaitReason};
use crate::refusal::Reason;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use raftlab_types::Server;

pub(crate) async fn execute_step(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
    step: &Step,
) -> Result<(), StepError> {
    keep_recorded_volumes(api, observation).await?;
    if let Step::CreatePod(server, _)
    | Step::Wait(WaitReason::Starting(server) | WaitReason::CatchingUp(server))
    | Step::Join(server, _) = step
    {
        provide_token_if_new(api, objects, observation, *server).await?;
    }

    // An operator with an outdated record could undo what another one has done.
    let needs_current_record = matches!(
        step,
        Step::CreateVolume(_) | Step::CreatePod(..) | Step::DeleteVolume(_) | Step::Join(..)
    );
    if needs_current_record && !is_record_unchanged(api, objects, observation).await? {
        return Ok(());
    }

    match step {
        Step::Write(record) => {
            check_new_templates(api, objects, observation, record).await?;
            write_record(api, objects, observation, record).await
        }
        Step::CreateVolume(server) => api.create(&objects.volume(*server)).await,
        Step::CreatePod(server, start) => {
            let template = template_for(objects, observation, *server);
            api.create(&objects.server_pod(*server, *start, &contacts(observation), &template))
                .await
        }
        Step::DeletePod(server) => {
            if observation.observed.pods.get(server).is_some_and(|pod| pod.running) {
                observation.servers.request_stop_permit(*server).await?;
            }
            delete(api, observation.pods.get(server)).await
        }
        Step::Interrupt(server) => delete(api, observation.pods.get(server)).await,
        Step::DeleteVolume(server) => delete(api, observation.volumes.get(server)).await,
        // A claim that has lost its storage counts as terminating, but nobody else deletes it.
        Step::Wait(WaitReason::Volume(server)) => {
            let claim = observation.volumes.get(server);
            delete(api, claim.filter(|claim| claim_phase(claim) == Some("Lost"))).await
        }
        Step::Transfer { to, .. } => Ok(observation.servers.transfer(*to).await?),
        Step::Join(server, replaces) => {
            Ok(observation.servers.join(*server, objects.address(*server), *replaces).await?)
        }
        Step::Remove(server) => Ok(observation.servers.leave(*server).await?),
        Step::Bootstrap(excluded) => Ok(observation.servers.bootstrap(excluded).await?),
        Step::CheckImage => api.create(&objects.image_check_pod()).await,
        Step::Backup => {
            api.create(&objects.backup_volume()).await?;
            // Use the first command that has no pod yet.
            let attempt =
                observation.tasks.backups.iter().position(Option::is_none).unwrap_or_default();
            api.create(&objects.backup_pod(BACKUP_COMMANDS[attempt], &voters(observation))).await
        }
        Step::Recover(server) => {
            let last_id =
                observation.observed.record.as_ref().map_or(*server, |record| record.last_id);
            // Only the image must suit the data. The spec can correct the rest.
            let image = template_for(objects, observation, *server).image;
            let template = Template { image, ..objects.template() };
            api.create(&objects.recovery_pod(*server, last_id, &template)).await
        }
        Step::Wait(_) | Step::Stop(_) | Step::Done => Ok(()),
    }
}

fn voters(observation: &Observation) -> Vec<Server> {
    observation.observed.cluster.iter().flat_map(|cluster| cluster.voters.iter().copied()).collect()
}

/// Returns the servers that a server without data asks for its cluster.
fn contacts(observation: &Observation) -> Vec<Server> {
    let voters = voters(observation);
    match &observation.observed.record {
        // The voters are unknown while all servers are down.
        Some(record) if voters.is_empty() => record.volumes.keys().copied().collect(),
        _ => voters,
    }
}

/// Returns the template that is recorded for a server, or else the current one.
fn template_for(objects: &Objects<'_>, observation: &Observation, server: Server) -> Template {
    let record = observation.observed.record.as_ref();
    match record.and_then(|record| record.templates.get(&server)) {
        Some(template) => template.clone(),
        None => objects.template(),
    }
}

/// Keeps a valid join token available until the new server responds.
async fn provide_token_if_new(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
    server: Server,
) -> Result<(), StepError> {
    let newcomer = observation.observed.record.as_ref().and_then(|record| record.newcomer);
    let is_new = newcomer.is_some_and(|newcomer| newcomer.server == server)
        && !observation.servers.statuses.contains_key(&server);
    // Only a cluster with a leader can create a token, and it may need this server to elect one.
    let has_leader =
        observation.observed.cluster.as_ref().is_some_and(|cluster| cluster.leader.is_some());
    if is_new && has_leader && objects.enrolled_servers.contains(&server) {
        provide_token(api, objects, &observation.servers, server).await?;
    }
    Ok(())
}

/// Makes recorded volumes outlive the resource. This precedes every step, so it happens before a
/// pod uses them.
async fn keep_recorded_volumes(api: &Api, observation: &Observation) -> Result<(), StepError> {
    for (server, uid) in observation.observed.record.iter().flat_map(|record| &record.volumes) {
        if let Some(claim) = observation.volumes.get(server)
            && is_unused(claim)
            && claim.uid().as_ref() == Some(uid)
        {
            api.remove_owners(claim).await?;
        }
    }
    Ok(())
}

/// Returns whether the record is unchanged. This check avoids resurrecting a server that another
/// operator has removed.
async fn is_record_unchanged(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
) -> Result<bool, StepError> {
    Ok(api.get::<ConfigMap>(&objects.record_name()).await? == observation.record)
}

/// Checks that Kubernetes would accept the new pod of a server before that server is stopped.
async fn check_new_templates(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
    new_record: &Record,
) -> Result<(), StepError> {
    for (server, template) in &new_record.templates {
        let recorded_template =
            observation.observed.record.as_ref().and_then(|record| record.templates.get(server));
        if recorded_template.is_some_and(|recorded_template| recorded_template != template) {
            let pod = objects.server_pod(*server, StartMode::Join(None), &[], template);
            match api.dry_run(&pod).await {
                // The quota still counts the pod that the new one will replace.
                Err(StepError::Refused(refusal)) if refusal.reason == Reason::QuotaExceeded => {}
                result => result?,
            }
        }
    }
    Ok(())
}

async fn delete(api: &Api, observed: Option<&impl Object>) -> Result<(), StepError> {
    match observed {
        Some(object) => api.delete_if_unchanged(object).await,
        None => Ok(()),
    }
}

async fn write_record(
    api: &Api,
    objects: &Objects<'_>,
    observation: &Observation,
    record: &Record,
) -> Result<(), StepError> {
    let text = serde_json::to_string(record).expect("server IDs are valid JSON keys");
    let empty_map = || ConfigMap {
        metadata: objects.retained_metadata(&objects.record_name()),
        ..ConfigMap::default()
    };
    let mut map = observation.record.clone().unwrap_or_else(empty_map);
    map.labels_mut().insert(CLUSTER_KEY.to_owned(), objects.name());
    let entries =
        [(RECORD_KEY.to_owned(), text), (SUBDOMAIN_KEY.to_owned(), objects.subdomain.clone())];
    let data = map.data.get_or_insert_default();
    data.extend(entries);

    // Tell the only founder about the servers that were added after its pod was created.
    let added = record.volumes.keys().filter(|server| **server > record.founders);
    let addresses: Vec<_> = added.map(|server| objects.address(*server)).collect();
    if record.founders == Server(1) && !addresses.is_empty() {
        data.insert(JOIN_VARIABLE.to_owned(), addresses.join(","));
    } else {
        data.remove(JOIN_VARIABLE);
    }

    // If another operator creates the record first, that record is kept and is read in the next
    // round.
    if observation.record.is_some() {
        api.replace(&map).await.map(drop)
    } else {
        api.create(&map).await
    }
}
