//! Manages a cluster's certificates: issues them for new servers and renews them every year.
//!
//! The certificate authority's key is in a separate secret that no pod mounts. All other certificates are in one
//! secret, from which each pod mounts only its own files. Both secrets are kept when the resource is deleted.

use crate::api::{Api, StepError, check_owner, cluster_key};
use crate::objects::Objects;
use crate::resource::GROUP;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kv_cluster::certificates::{Holder, current_year, make, renew};
use kv_cluster::{Files, Tls};
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use tempfile::TempDir;

type SecretData = BTreeMap<String, ByteString>;

/// Changes whenever certificates get more host names, so that existing ones are renewed.
const NAMES_VERSION: &str = "2";

/// The operator's own certificate files.
pub(crate) struct Certificates {
    /// Deletes the files when this is dropped.
    _folder: TempDir,
    version: Option<String>,
    pub(crate) tls: Tls,
}

/// Ensures that each of these servers has a certificate issued this year. `known` is the previous result.
pub(crate) async fn prepare(
    api: &Api,
    objects: &Objects<'_>,
    servers: impl Iterator<Item = Server>,
    known: Option<Certificates>,
) -> Result<Certificates, StepError> {
    let (name, year) = (objects.name(), current_year());
    let mut issued = get_or_create(api, objects, "certificates", || Ok(SecretData::new())).await?;
    let contents = issued.data.get_or_insert_default();
    let spellings = |host: String| {
        let in_namespace = format!("{host}.{}", api.namespace);
        [format!("{in_namespace}.svc.cluster.local"), format!("{in_namespace}.svc"), in_namespace, host]
    };
    let services = ["http", "etcd"].map(|one| spellings(format!("{name}-{one}")));
    let hosts: Vec<String> = ["localhost", "127.0.0.1"]
        .map(str::to_owned)
        .into_iter()
        .chain(services.into_iter().flatten())
        .collect();
    let holder = |server: Server| Holder {
        name: server.to_string(),
        server: true,
        hosts: hosts.iter().cloned().chain(spellings(format!("{server}.{}", objects.subdomain))).collect(),
    };
    // `kv` is for applications. The operator is `root`, so that it keeps working when authentication is enabled.
    let clients =
        ["kv", "root"].map(|name| Holder { name: name.to_owned(), server: false, hosts: Vec::new() });
    let holders: Vec<_> = clients.into_iter().chain(servers.map(holder)).collect();
    let has = |holder: &&Holder| contents.contains_key(&format!("{}.pem", holder.name));
    let (old, new): (Vec<_>, Vec<_>) = holders.iter().partition(|holder| has(holder));
    let current =
        [(format!("{GROUP}/year"), year.to_string()), (format!("{GROUP}/names"), NAMES_VERSION.to_owned())];
    let annotations = issued.metadata.annotations.get_or_insert_default();
    let is_old = !old.is_empty() && current.iter().any(|(key, value)| annotations.get(key) != Some(value));
    if new.is_empty() && !is_old {
        return open(known, &issued);
    }

    let folder = temp_dir()?;
    let path = folder.path();
    let new_authority = || make(path, &[], year).and_then(|_| read(path));
    let authority = get_or_create(api, objects, "authority", new_authority).await?;
    let authority = authority.data.unwrap_or_default();
    write(path, &authority)?;
    write(path, contents)?;
    let owned = |holders: Vec<&Holder>| holders.into_iter().cloned().collect::<Vec<_>>();
    if is_old {
        renew(path, &owned(old), year).map_err(StepError::from_certificate_io)?;
    }
    make(path, &owned(new), year).map_err(StepError::from_certificate_io)?;
    *contents = read(path).map_err(StepError::from_certificate_io)?;
    contents.remove("ca-key.pem");
    annotations.extend(current);
    // If another operator has changed the secret, this fails and is retried.
    let issued = api.replace(&issued).await?;
    open(None, &issued)
}

/// Returns one of the cluster's secrets, creating it if necessary.
async fn get_or_create(
    api: &Api,
    objects: &Objects<'_>,
    suffix: &str,
    contents: impl FnOnce() -> io::Result<SecretData>,
) -> Result<Secret, StepError> {
    let name = &format!("{}-{suffix}", objects.name());
    let metadata = objects.kept_metadata(name);
    if let Some(mut secret) = api.get::<Secret>(name).await? {
        let files: Vec<&str> = secret.data.iter().flatten().map(|(file, _)| file.as_str()).collect();
        let is_legacy =
            files.is_empty() || files == ["ca-key.pem", "ca.pem"] || files.contains(&"kv-key.pem");
        check_owner(&secret, &objects.name(), is_legacy)?;
        if secret.labels().contains_key(&cluster_key()) {
            return Ok(secret);
        }
        secret.labels_mut().insert(cluster_key(), objects.name());
        return api.replace(&secret).await;
    }
    let data = Some(contents().map_err(StepError::from_certificate_io)?);
    let secret = Secret { metadata, data, ..Secret::default() };
    api.create(&secret).await?;
    api.get(name).await?.ok_or_else(|| {
        StepError::Transient(format!(
            "the secret {name} was deleted right after it \
        was created"
        ))
    })
}

fn open(known: Option<Certificates>, issued: &Secret) -> Result<Certificates, StepError> {
    let version = issued.metadata.resource_version.clone();
    if let Some(known) = known.filter(|known| known.version == version) {
        return Ok(known);
    }
    let folder = temp_dir()?;
    let mut own = issued.data.clone().unwrap_or_default();
    own.retain(|file, _| ["ca.pem", "root.pem", "root-key.pem"].contains(&file.as_str()));
    write(folder.path(), &own)?;
    let file = |name: &str| folder.path().join(name);
    let files = Files { authority: file("ca.pem"), certificate: file("root.pem"), key: file("root-key.pem") };
    let tls = Tls::open(files).map_err(|why| StepError::Transient(why.to_string()))?;
    Ok(Certificates { _folder: folder, version, tls })
}

fn temp_dir() -> Result<TempDir, StepError> {
    tempfile::tempdir().map_err(StepError::from_certificate_io)
}

fn write(folder: &Path, contents: &SecretData) -> Result<(), StepError> {
    contents
        .iter()
        .try_for_each(|(name, text)| fs::write(folder.join(name), &text.0))
        .map_err(StepError::from_certificate_io)
}

fn read(folder: &Path) -> io::Result<SecretData> {
    let files = fs::read_dir(folder)?.map(|file| {
        let file = file?;
        Ok((file.file_name().to_string_lossy().into_owned(), ByteString(fs::read(file.path())?)))
    });
    files.collect()
}
