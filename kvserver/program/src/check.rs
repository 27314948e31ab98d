//! `kvserver check`: shows the effective settings and where each was set.

use crate::Failure;
use crate::settings::{SETTINGS, Settings};
use crate::sockets::{Socket, SocketError};
use raftlab_table::LEFT;
use std::io::{self, Write};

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

    // Resolve the host names, which the plan leaves for the start of the server.
    let mut warnings = plan.warnings;
    for socket in plan.sockets.all().filter(|socket| socket.listen_address.is_host_name()) {
        match socket.resolve() {
            Ok(resolved) => warnings.extend(resolved.warning),
            Err(SocketError::Unavailable(reason)) => {
                warnings.push(format!("{reason}; the server would wait for it"))
            }
            Err(SocketError::Invalid(reason)) => return Err(Failure::usage(reason)),
        }
    }
    for warning in warnings {
        let _ = writeln!(out, "Warning: {warning}");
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
