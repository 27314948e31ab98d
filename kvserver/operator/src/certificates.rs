//! Manages a cluster's certificates: issues them for new servers and renews them every year.
//!
//! The certificate authority's key is in a separate secret. All other certificates are in one
//! secret, from which each pod mounts only its own files. Both secrets are kept when the resource
//! is deleted.
//!
//! With `spec.joinTokens`, servers hold the authority's key, and a new server gets a join token
//! instead of a certificate.
//! Invariant: once the secret has a certificate for a server, its new pods use it. Issuing one is
//! therefore always safe, and is the way back to images that do not support tokens.

use crate::api::{Api, CLUSTER_KEY, StepError, check_owner};
use crate::objects::{Objects, token_key, uses_tokens};
use crate::plan::Record;
use crate::resource::GROUP;
use crate::servers::Servers;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kv_cluster::certificates::{Holder, current_year, keep_current, make, renew};
use kv_cluster::{Files, Tls};
use raftlab_types::Server;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

type SecretData = BTreeMap<String, ByteString>;

/// Changes whenever certificates get more host names, so that existing ones are renewed.
const NAMES_VERSION: &str = "2";

/// How long a join token is valid. It is replaced much earlier, in case a pod has used it and then
/// lost its identity.
const TOKEN_LIFETIME: Duration = Duration::from_secs(900);
const TOKEN_RENEWAL_INTERVAL: Duration = Duration::from_secs(120);

/// The operator's own certificate files.
pub(crate) struct Certificates {
    /// Deletes the files when this is dropped.
    _folder: TempDir,
    version: Option<String>,
    pub(crate) tls: Tls,
}

/// Ensures that each server has a certificate issued this year, or is noted in `objects` as one
/// that uses a token. `cached` is the previous result.
pub(crate) async fn prepare(
    api: &Api,
    objects: &mut Objects<'_>,
    record: Option<&Record>,
    cached: Option<Certificates>,
) -> Result<Certificates, StepError> {
    let year = current_year();
    let mut secret = get_or_create(api, objects, "certificates", || Ok(SecretData::new())).await?;
    let contents = secret.data.get_or_insert_default();

    // Find the certificates that are missing.
    objects.enrolled_servers = enrolled_servers(objects, record, contents);
    let (existing, missing): (Vec<_>, Vec<_>) = holders(objects, record)
        .into_iter()
        .partition(|holder| contents.contains_key(&format!("{}.pem", holder.name)));

    // The annotations say in which year, and with which host names, the others were issued.
    let expected_annotations = [
        (format!("{GROUP}/year"), year.to_string()),
        (format!("{GROUP}/names"), NAMES_VERSION.to_owned()),
    ];
    let annotations = secret.metadata.annotations.get_or_insert_default();
    let needs_renewal = !existing.is_empty()
        && expected_annotations.iter().any(|(key, value)| annotations.get(key) != Some(value));
    let refuse = |error| explain_error(objects, &error);
    if missing.is_empty() && !needs_renewal {
        return load_own_certificate(cached, &secret).map_err(refuse);
    }

    // Issue the certificates in a temporary directory, which also holds the authority's key.
    let folder = tempfile::tempdir().map_err(refuse)?;
    let path = folder.path();
    let authority = get_or_create(api, objects, "authority", || authority_for(contents)).await?;
    let mut files = authority.data.unwrap_or_default();
    files.append(contents);
    write_files(path, &files).map_err(refuse)?;
    // This also extends the authority's own certificate.
    keep_current(path, &missing, year).map_err(refuse)?;
    if needs_renewal {
        renew(path, &existing, year).map_err(refuse)?;
    }

    // Store everything except that key. If another operator has changed the secret, this fails and
    // is retried.
    *contents = read_files(path).map_err(refuse)?;
    contents.remove("ca-key.pem");
    annotations.extend(expected_annotations);
    let secret = api.replace(&secret).await?;
    load_own_certificate(None, &secret).map_err(refuse)
}

/// Returns the files of the authority that these certificates trust, or of a new one if they trust
/// none yet.
fn authority_for(certificates: &SecretData) -> io::Result<SecretData> {
    let mut files = certificates.clone();
    files.retain(|file, _| file == "ca.pem" || file == "ca-key.pem");
    let folder = tempfile::tempdir()?;
    write_files(folder.path(), &files)?;
    make(folder.path(), &[], current_year())?;
    read_files(folder.path())
}

fn explain_error(objects: &Objects<'_>, error: &io::Error) -> StepError {
    // Leave out the temporary directory. Its name would make this a new problem in every round.
    let cause = error.to_string();
    let words: Vec<_> = cause.split(' ').filter_map(|word| word.rsplit('/').next()).collect();
    StepError::refused(format!(
        "Cannot prepare the certificates: {}. If the secret {name}-authority or \
         {name}-certificates was changed or deleted, restore it",
        words.join(" "),
        name = objects.name()
    ))
}

/// Returns the servers that join with a token instead of a certificate from the secret.
fn enrolled_servers(
    objects: &Objects<'_>,
    record: Option<&Record>,
    contents: &SecretData,
) -> BTreeSet<Server> {
    // Only servers that hold the authority's key can create tokens.
    let Some(record) = record else { return BTreeSet::new() };
    if !record.templates.values().all(uses_tokens) || !uses_tokens(&objects.template()) {
        return BTreeSet::new();
    }

    // The initial members have no cluster to ask.
    let servers = record.volumes.keys().copied();
    servers
        .filter(|server| {
            *server > record.founders && !contents.contains_key(&format!("{server}.pem"))
        })
        .collect()
}

/// Returns the clients and servers that need a certificate in the secret.
fn holders(objects: &Objects<'_>, record: Option<&Record>) -> Vec<Holder> {
    // `kv` is for applications. The operator is `root`, so that it keeps working when
    // authentication is enabled.
    let mut holders = Vec::new();
    for name in ["kv", "root"] {
        holders.push(Holder { name: name.to_owned(), server: false, hosts: Vec::new() });
    }

    for &server in record.iter().flat_map(|record| record.volumes.keys()) {
        if !objects.enrolled_servers.contains(&server) {
            holders.push(Holder {
                name: server.to_string(),
                server: true,
                hosts: objects.hosts(server),
            });
        }
    }
    holders
}

/// Ensures that the secret holds a recent join token for this server.
pub(crate) async fn provide_token(
    api: &Api,
    objects: &Objects<'_>,
    servers: &Servers,
    server: Server,
) -> Result<(), StepError> {
    let mut secret = get_or_create(api, objects, "certificates", || Ok(SecretData::new())).await?;
    let key = format!("{GROUP}/token-created");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let created_at =
        secret.annotations().get(&key).and_then(|text| text.parse().ok()).map(Duration::from_secs);
    let contents = secret.data.get_or_insert_default();
    if contents.contains_key(&token_key(server))
        && created_at.is_some_and(|created_at| now.abs_diff(created_at) < TOKEN_RENEWAL_INTERVAL)
    {
        return Ok(());
    }

    // Replace any earlier token, whichever server it was for.
    let token = servers.join_token(TOKEN_LIFETIME).await?;
    contents.retain(|file, _| !file.ends_with(".token"));
    contents.insert(token_key(server), ByteString(token.to_text().into_bytes()));
    secret.annotations_mut().insert(key, now.as_secs().to_string());
    api.replace(&secret).await.map(drop)
}

/// Returns one of the cluster's secrets, creating it if necessary.
async fn get_or_create(
    api: &Api,
    objects: &Objects<'_>,
    suffix: &str,
    contents: impl FnOnce() -> io::Result<SecretData>,
) -> Result<Secret, StepError> {
    let name = &format!("{}-{suffix}", objects.name());
    let metadata = objects.retained_metadata(name);
    if let Some(mut secret) = api.get::<Secret>(name).await? {
        // A secret from version 0.1 may have no label, so recognize it by its files.
        let files: Vec<&str> =
            secret.data.iter().flatten().map(|(file, _)| file.as_str()).collect();
        let is_legacy =
            files.is_empty() || files == ["ca-key.pem", "ca.pem"] || files.contains(&"kv-key.pem");
        check_owner(&secret, &objects.name(), is_legacy)?;
        if secret.labels().contains_key(CLUSTER_KEY) {
            return Ok(secret);
        }
        secret.labels_mut().insert(CLUSTER_KEY.to_owned(), objects.name());
        return api.replace(&secret).await;
    }

    let data = Some(contents().map_err(|error| explain_error(objects, &error))?);
    let secret = Secret { metadata, data, ..Secret::default() };
    api.create(&secret).await?;
    api.get(name).await?.ok_or_else(|| {
        StepError::Transient(format!("the secret {name} was deleted right after it was created"))
    })
}

/// Loads the operator's own certificate from the secret, unless `cached` is from the same version.
fn load_own_certificate(cached: Option<Certificates>, secret: &Secret) -> io::Result<Certificates> {
    let version = secret.metadata.resource_version.clone();
    if let Some(cached) = cached
        && cached.version == version
    {
        return Ok(cached);
    }
    let folder = tempfile::tempdir()?;
    let mut operator_files = secret.data.clone().unwrap_or_default();
    operator_files
        .retain(|file, _| ["ca.pem", "root.pem", "root-key.pem"].contains(&file.as_str()));
    write_files(folder.path(), &operator_files)?;
    let file = |name: &str| folder.path().join(name);
    let files = Files {
        authority: file("ca.pem"),
        certificate: file("root.pem"),
        key: file("root-key.pem"),
    };
    let tls = Tls::open(files).map_err(io::Error::other)?;
    Ok(Certificates { _folder: folder, version, tls })
}

fn write_files(folder: &Path, contents: &SecretData) -> io::Result<()> {
    for (name, ByteString(bytes)) in contents {
        labrpc::private::create(&folder.join(name))?.write_all(bytes)?;
    }
    Ok(())
}

fn read_files(folder: &Path) -> io::Result<SecretData> {
    let mut contents = SecretData::new();
    for file in fs::read_dir(folder)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        contents.insert(name, ByteString(fs::read(file.path())?));
    }
    Ok(contents)
}
