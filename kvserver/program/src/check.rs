//! `kvserver check`: shows the effective settings and where each was set.
//!
//! Invariant: a server can start with the settings that this command accepts. The command writes
//! nothing and opens no port, so it cannot detect missing permissions, ports that are in use, or
//! damaged data.

use crate::settings::{Plan, SETTINGS, Settings};
use crate::sockets::{Socket, SocketError};
use crate::{Failure, lost_data};
use anyhow::bail;
use raftlab_table::LEFT;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

pub(crate) fn main(settings: &Settings) -> Result<(), Failure> {
    // Print the values first, so that they help to explain any error that follows.
    let table = settings_table(settings);
    let mut out = io::stdout().lock();
    // The reader may have closed standard output.
    let _ = out.write_all(table.as_bytes());

    let plan = settings.plan().map_err(Failure::usage_errors)?;
    let address_or_off = |socket: &Option<Socket>| {
        socket.as_ref().map_or("off".to_owned(), |socket| socket.listen_address.address.clone())
    };
    let _ = writeln!(
        out,
        "\n{} listens on {}; HTTP: {}; health: {}; data: {}",
        plan.server.me,
        plan.server.listen,
        address_or_off(&plan.sockets.http),
        address_or_off(&plan.sockets.health),
        plan.server.data.display()
    );

    // The plan leaves the rest for the start of the server.
    let name_warnings = check_host_names(&plan).map_err(Failure::usage)?;
    for warning in plan.warnings.iter().chain(&name_warnings) {
        let _ = writeln!(out, "Warning: {warning}");
    }
    check_paths(settings, &plan).map_err(Failure::usage)?;

    let data = &plan.server.data;
    if fs::read_dir(data).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        let _ =
            writeln!(out, "Warning: {} is not checked: this user may not read it", data.display());
        return Ok(());
    }
    kv_node::check_data(&plan.server).map_err(Failure::usage)?;
    lost_data::check_identity(settings)?;
    lost_data::check(settings, &plan.server)
}

/// Resolves the host names of the sockets, and checks their addresses. Returns warnings.
fn check_host_names(plan: &Plan) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    let mut earlier_sockets: Vec<Socket> = Vec::new();
    for socket in plan.sockets.all() {
        let resolved = match socket.resolve() {
            Ok(resolved) => resolved,
            Err(SocketError::Invalid(reason)) => return Err(reason),
            Err(SocketError::Unavailable(reason)) => {
                warnings.push(format!("{reason}; the server would wait for it"));
                continue;
            }
        };
        // The plan has the warnings about IP addresses.
        if socket.listen_address.is_host_name() {
            warnings.extend(resolved.warning);
        }

        let sockets: Vec<_> =
            resolved.addresses.iter().map(|address| socket.at(*address)).collect();
        for earlier in &earlier_sockets {
            sockets.iter().try_for_each(|socket| earlier.check_distinct(socket))?;
        }
        earlier_sockets.extend(sockets);
    }
    Ok(warnings)
}

/// Checks that the server can create its files. Permissions are not checked, because the server may
/// run as another user.
fn check_paths(settings: &Settings, plan: &Plan) -> anyhow::Result<()> {
    // This is named like a trace's files, but never exists, because they count from 1.
    let trace_file = |prefix: &PathBuf| PathBuf::from(format!("{}-0.jsonl", prefix.display()));
    for (name, path) in [
        ("storage.data", Some(plan.server.data.clone())),
        ("storage.trace", plan.server.trace.as_ref().map(trace_file)),
        ("log.folder", plan.log.folder.as_ref().map(|folder| folder.path.clone())),
    ] {
        if let Some(path) = path
            && let Err(error) = check_ancestors(&path)
        {
            let text = settings.text(name).escape_debug();
            bail!("cannot write to `{text}` ({name}): {error}. Choose another path");
        }
    }
    Ok(())
}

/// Fails unless the part of a path that exists is a directory.
fn check_ancestors(path: &Path) -> io::Result<()> {
    for path in path.ancestors() {
        match path.metadata() {
            Ok(metadata) if metadata.is_dir() => break,
            Ok(_) => return Err(ErrorKind::NotADirectory.into()),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => break,
            // The server creates missing directories, but not the target of a link.
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns a table with the name, the value and the origin of each setting.
fn settings_table(settings: &Settings) -> String {
    let mut rows = Vec::new();
    for setting in &SETTINGS {
        let value = match settings.text(setting.name) {
            "" => "-".to_owned(),
            _ if setting.name == "cluster.token" => "(hidden)".to_owned(),
            text => text.escape_debug().to_string(),
        };
        rows.push([setting.name.to_owned(), value, settings.origin(setting.name).to_string()]);
    }
    raftlab_table::render(&[LEFT.at_least(24), LEFT.at_most(40), LEFT], &rows)
}
