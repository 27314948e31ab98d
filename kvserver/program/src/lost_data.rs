//! Keeps a server that has lost its data from creating its cluster a second time. Clients could not
//! tell the two clusters apart, and the new one would acknowledge writes that the other never sees.
//!
//! A server whose settings name other servers asks them. Any other server relies on what is left
//! outside its data directory: its [identity](crate::identity), which no version creates for more
//! than one cluster, or else the files that servers write there when they first meet another.

use crate::Failure;
use crate::settings::Settings;
use raftlab_types::Server;

/// Refuses a start if the data directory shows that the identity is lost, or is another server's.
pub(crate) fn check_identity(settings: &Settings) -> Result<(), Failure> {
    let server = settings.offline_settings().map_err(Failure::usage)?;
    let me = server.me;
    // With a token, the cluster assigns a new ID and provides the CA.
    if settings.needs_identity() && settings.is_set("cluster.token") {
        return Ok(());
    }

    // Servers that are told their IDs may share a directory.
    let is_named = settings.is_set("id")
        || (settings.is_set("cluster.nodes") && !settings.is_set("cluster.address"));
    let cause = if settings.needs_identity() && kv_node::knows_other_servers(&server) {
        "its certificates are missing, and the other servers would not trust a new CA. Only if all \
         other servers are gone for good, run `kvserver recover` with the same settings"
            .to_owned()
    } else if (settings.has_identity() || !is_named)
        && !server.data.exists()
        && let Some(other) = settings.stored_servers().first()
    {
        format!(
            "the ID is {me} ({}), but the data in {} belongs to {other}. If the cluster does not \
             use join tokens, pass `--id {other}`",
            settings.origin("id"),
            settings.text("storage.data")
        )
    } else {
        return Ok(());
    };
    Err(Failure::failed(format!("{me} cannot start: {cause}. {}", settings.identity_remedy())))
}

/// Refuses a start that would create an empty cluster, if there is evidence that it already exists.
pub(crate) fn check(settings: &Settings, server: &kv_node::Settings) -> Result<(), Failure> {
    let me = server.me;
    let evidence = if settings.has_identity() {
        vec![settings.identity_folder()]
    } else {
        // Another server's file counts too: the ID may be wrong, and the cluster exists either way.
        let mut any_server = server.clone();
        let files_of = |id| {
            any_server.me = Server(id);
            kv_node::member_files(&any_server)
        };
        (1..=u8::MAX).flat_map(files_of).collect()
    };
    let to_failure = |error| Failure::failed(format!("{me} cannot start: {error}"));
    if let Some(replaced) = server.replaces
        && server.join.is_empty()
        && kv_node::would_create_cluster(server).map_err(to_failure)?
    {
        return Err(Failure::usage(format!(
            "{me} cannot replace {replaced}: cluster.join is missing, so it would create an empty \
             cluster. Pass `--cluster-join` with the address of a running server"
        )));
    }
    if evidence.is_empty() || !kv_node::would_create_cluster(server).map_err(to_failure)? {
        return Ok(());
    }

    let data = server.data.display();
    let evidence: Vec<_> = evidence.iter().map(|path| path.display().to_string()).collect();
    let evidence = evidence.join(" and ");
    if !settings.has_identity() && kv_node::member_files(server).is_empty() {
        return Err(Failure::failed(format!(
            "{me} cannot start: it has no log in {data}, but according to {evidence} its cluster \
             already exists. Check `--id` and `--storage-data`, or pass `--cluster-join`. To create \
             a separate cluster, use another `--cluster-name`"
        )));
    }
    let replacement = if settings.has_identity() {
        format!("move {evidence} away, and start with a new `--cluster-token`")
    } else {
        "start a server with a new ID".to_owned()
    };
    Err(Failure::failed(format!(
        "{me} cannot start: its log is missing from {data}, but according to {evidence} it already \
         belongs to a cluster. If the data is on another disk, mount it. If it is lost and the \
         other servers are running, replace {me}: {replacement}, `--cluster-join` and \
         `--cluster-replace {me}`. If the whole cluster is lost, run `kvserver restore BACKUP` with \
         the same settings, or move {evidence} away to create an empty cluster"
    )))
}
