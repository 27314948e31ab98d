//! `kvserver restore`: creates a new cluster from a backup or an etcd snapshot.

use crate::Failure;
use crate::log::print_line;
use crate::settings::Settings;
use kv_cluster::backup;
use kv_node::etcd::{EtcdSnapshot, OversizedKey, is_etcd_snapshot};
use std::fs::File;
use std::io::{self, BufReader, Cursor, IsTerminal, Read, Seek};
use std::path::Path;

/// How many bytes at the start of a file are enough to recognize its format.
const SIGNATURE_BYTES: u64 = 32;

/// An encrypted or compressed format in which a backup may be stored.
struct ArchiveFormat {
    /// The first bytes of such a file.
    signature: &'static [u8],
    /// The command that extracts the backup.
    command: &'static str,
}

const ARCHIVE_FORMATS: [ArchiveFormat; 5] = [
    ArchiveFormat { signature: b"age-encryption.org/", command: "age --decrypt --identity KEY" },
    ArchiveFormat { signature: b"-----BEGIN AGE ", command: "age --decrypt --identity KEY" },
    ArchiveFormat { signature: b"\x1f\x8b", command: "gunzip --stdout" },
    ArchiveFormat { signature: b"\x28\xb5\x2f\xfd", command: "unzstd --stdout" },
    ArchiveFormat { signature: b"\xfd7zXZ", command: "unxz --stdout" },
];

/// What only the import of an etcd snapshot depends on.
#[derive(Clone, Copy)]
struct EtcdImport {
    bump_revision: bool,
    max_request_bytes: usize,
}

/// Verifies a backup, and returns its data.
fn open(file: &Path, import: EtcdImport) -> io::Result<Box<dyn Read>> {
    let mut stream: Box<dyn Read> = if file == Path::new("-") {
        if io::stdin().is_terminal() {
            return Err(io::Error::other(
                "standard input is a terminal. Pipe a backup into this command",
            ));
        }
        Box::new(io::stdin())
    } else if file.is_file() {
        return verify(File::open(file)?, import);
    } else {
        Box::new(File::open(file)?)
    };

    // Read a stream into memory, because it may have been decrypted and must not reach a temporary
    // file. If it is not a backup, its first bytes are enough for `verify` to refuse it.
    let mut bytes = Vec::new();
    (&mut stream).take(SIGNATURE_BYTES).read_to_end(&mut bytes)?;
    if backup::has_header(&bytes) || is_etcd_snapshot(&bytes) {
        stream.read_to_end(&mut bytes)?;
    }
    verify(Cursor::new(bytes), import)
}

/// Verifies a backup, or converts an etcd snapshot into one, and returns its data.
fn verify(mut file: impl Read + Seek + 'static, import: EtcdImport) -> io::Result<Box<dyn Read>> {
    let mut bytes = Vec::new();
    (&mut file).take(SIGNATURE_BYTES).read_to_end(&mut bytes)?;
    if bytes.is_empty() {
        return Err(io::Error::other("it is empty. Check the command that produced it"));
    }
    let archive = ARCHIVE_FORMATS.iter().find(|format| bytes.starts_with(format.signature));
    if let Some(ArchiveFormat { command, .. }) = archive {
        return Err(io::Error::other(format!(
            "it is encrypted or compressed. Run `{command} FILE | kvserver restore -` with the same \
             options"
        )));
    }
    if !is_etcd_snapshot(&bytes) {
        return Ok(Box::new(BufReader::new(backup::open(file)?)));
    }

    file.read_to_end(&mut bytes)?;
    let snapshot = EtcdSnapshot::read(&bytes, import.bump_revision)?;
    if !snapshot.has_checksum {
        eprintln!(
            "warning: the file has no checksum. If it was copied from etcd's data directory, it \
             may lack the latest writes; `etcdctl snapshot save` includes them"
        );
    }
    for OversizedKey { key, request_bytes } in &snapshot.oversized_keys {
        if *request_bytes > import.max_request_bytes {
            eprintln!(
                "warning: the value of `{}` is too large to be written again: that takes a request \
                 of {request_bytes} bytes. It can be read and deleted. To update it, shrink it, or \
                 raise limits.max-request-bytes",
                String::from_utf8_lossy(key).escape_debug()
            );
        }
    }
    Ok(Box::new(Cursor::new(snapshot.backup)))
}

/// Refuses settings with which `kvserver run` would not serve the restored data.
fn check_settings(settings: &Settings) -> Result<(), Failure> {
    let (name, reason) = if matches!(settings.text("service").parse(), Ok(kv_node::Service::Lab)) {
        ("service", "only the store can use a backup")
    } else if settings.needs_identity() && settings.is_set("cluster.token") {
        (
            "cluster.token",
            "a server with a token joins an existing cluster, and ignores the backup. The first \
             server of a new cluster needs security.auto, and no cluster.join",
        )
    } else {
        return Ok(());
    };
    let origin = settings.origin(name);
    Err(Failure::usage(format!("cannot restore a backup: {reason}. Remove {name} ({origin})")))
}

pub(crate) fn main(
    settings: &Settings,
    file: &Path,
    bump_revision: bool,
    revision_increment: Option<u64>,
) -> Result<(), Failure> {
    check_settings(settings)?;
    let errors = settings.check_limits(None);
    if !errors.is_empty() {
        return Err(Failure::usage_errors(errors));
    }
    let mut settings = settings.offline_settings().map_err(Failure::usage)?;
    settings.revision_increment = revision_increment;
    let me = settings.me;
    let description = if file == Path::new("-") {
        "the backup from standard input".to_owned()
    } else {
        file.display().to_string()
    };

    let import = EtcdImport { bump_revision, max_request_bytes: settings.request_limits.max_bytes };
    let data = open(file, import)
        .map_err(|error| Failure::usage(format!("cannot restore {description}: {error}")))?;
    let key_count = kv_node::restore(&settings, data)
        .map_err(|error| Failure::failed(format!("cannot restore {description}: {error}")))?;

    let others: Vec<String> =
        settings.members.keys().filter(|server| **server != me).map(ToString::to_string).collect();
    let next_step = if others.is_empty() {
        format!(
            "Start {me}. To add servers, start each with an empty data directory and \
             `--cluster-join`."
        )
    } else {
        format!(
            "Restore the same backup on {}, then start all servers, including {me}. They will form \
             one cluster.",
            others.join(", ")
        )
    };
    print_line(&format!(
        "restored {key_count} {}. {next_step}",
        if key_count == 1 { "key" } else { "keys" }
    ));
    Ok(())
}
