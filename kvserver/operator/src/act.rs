//! Executes a step. The state may have changed since it was observed, so Kubernetes compares object versions and the
//! servers validate each request.

use crate::api::{Api, StepError};
use crate::objects::Objects;
use crate::observation::{BACKUP_COMMANDS, Observation, RECORD_KEY};
use crate::plan::{Record, Step};
use k8s_openapi::api::core::v1::ConfigMap;
use raftlab_types::Server;

pub(crate) async fn execute_step(
    api: &Api,
    objects: &Objects<'_>,
    look: &Observation,
    step: &Step,
) -> Result<(), StepError> {
    let voters = look.observed.cluster.iter().flat_map(|cluster| cluster.voters.iter().copied());
    let voters: Vec<Server> = voters.collect();
    match step {
        Step::Write(record) => write_record(api, objects, look, record).await,
        Step::CreateVolume(server) => api.create(&objects.volume(*server)).await,
        Step::CreatePod(server, start) if is_record_unchanged(api, objects, look).await? => {
            api.create(&objects.server_pod(*server, *start, &voters)).await
        }
        Step::DeletePod(server) => {
            look.servers.request_stop_permit(*server).await?;
            delete_pod(api, look, *server).await
        }
        Step::Interrupt(server) => delete_pod(api, look, *server).await,
        Step::DeleteVolume(server) => match look.volumes.get(server) {
            Some(volume) => api.delete(volume, false).await,
            None => Ok(()),
        },
        Step::Transfer { to, .. } => Ok(look.servers.transfer(*to).await?),
        Step::Join(server, replaces) if is_record_unchanged(api, objects, look).await? => {
            Ok(look.servers.join(*server, objects.address(*server), *replaces).await?)
        }
        Step::Remove(server) => Ok(look.servers.leave(*server).await?),
        Step::Bootstrap(without) => Ok(look.servers.bootstrap(without).await?),
        Step::Backup => {
            api.create(&objects.backup_volume()).await?;
            let next = look.backups.iter().position(Option::is_none).unwrap_or_default();
            api.create(&objects.backup_pod(BACKUP_COMMANDS[next], &voters)).await
        }
        Step::Recover(server) => {
            let given = look.observed.record.as_ref().map_or(*server, |record| record.given);
            api.create(&objects.recovery_pod(*server, given)).await
        }
        Step::CreatePod(..) | Step::Join(..) | Step::Wait(_) | Step::Stop(_) | Step::Done => Ok(()),
    }
}

/// Returns whether the record is unchanged. This check avoids resurrecting a server that another operator has removed.
async fn is_record_unchanged(
    api: &Api,
    objects: &Objects<'_>,
    look: &Observation,
) -> Result<bool, StepError> {
    Ok(api.get::<ConfigMap>(&objects.record_name()).await? == look.record)
}

async fn delete_pod(api: &Api, look: &Observation, server: Server) -> Result<(), StepError> {
    match look.pods.get(&server) {
        Some(pod) => api.delete(pod, true).await,
        None => Ok(()),
    }
}

async fn write_record(
    api: &Api,
    objects: &Objects<'_>,
    look: &Observation,
    record: &Record,
) -> Result<(), StepError> {
    let text = serde_json::to_string(record).map_err(|why| StepError::Transient(why.to_string()))?;
    let mut map = look.record.clone().unwrap_or_else(|| {
        let mut map = ConfigMap::default();
        map.metadata.name = Some(objects.record_name());
        map
    });
    map.data.get_or_insert_default().insert(RECORD_KEY.to_owned(), text);
    // If another operator creates the record first, that record is kept and is read in the next round.
    if look.record.is_some() { api.replace(&map).await.map(drop) } else { api.create(&map).await }
}
