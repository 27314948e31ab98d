//! Finds the cluster if no address is given.

use crate::Failure;
use std::env;
use std::fs;
use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

/// File in which `kvserver dev` stores the addresses of its servers, one per line. So does a server
/// that manages its own certificates.
const DEV_SERVERS_FILE: &str = "kv-data/servers";
/// The default addresses of `kvserver dev`.
const DEFAULT_ADDRESSES: [&str; 3] = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"];
/// This machine refuses a connection at once. Anything slower is left to the request.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(20);

/// Returns the server addresses from the command line, from KV_SERVERS, or from the development
/// cluster running in this directory or one of its parents.
pub(crate) fn find(explicit_servers: Option<String>) -> Result<Vec<String>, Failure> {
    if let Some(explicit_servers) = explicit_servers.or_else(|| env::var("KV_SERVERS").ok()) {
        return parse_addresses(&explicit_servers);
    }
    let addresses = match servers_file().and_then(|file| fs::read_to_string(file).ok()) {
        Some(list) => parse_addresses(&list)?,
        None => DEFAULT_ADDRESSES.map(str::to_owned).to_vec(),
    };

    // Fail immediately if no cluster is running.
    let is_refused = |address: &String| {
        let Ok(mut resolved) = address.to_socket_addrs() else { return false };
        resolved.all(|address| {
            TcpStream::connect_timeout(&address, REFUSAL_TIMEOUT)
                .is_err_and(|error| error.kind() != ErrorKind::TimedOut)
        })
    };
    if addresses.iter().all(is_refused) {
        if local_certificates(None).is_some() {
            // `kvserver dev` would start another cluster in this server's directory.
            return Err(Failure::Cluster(format!(
                "cannot connect to this directory's server at {}. Check that it is running, or \
                 specify another one with --servers and --tls",
                addresses.join(", ")
            )));
        }
        let start_command =
            if env::var_os("CARGO").is_some() { "cargo kvserver dev" } else { "kvserver dev" };
        return Err(Failure::Cluster(format!(
            "no cluster is running here. Start one with `{start_command}`, or specify the servers \
             with --servers"
        )));
    }
    Ok(addresses)
}

/// Parses a list of addresses.
fn parse_addresses(text: &str) -> Result<Vec<String>, Failure> {
    let addresses = text.split(|c: char| c == ',' || c.is_whitespace());
    let addresses: Vec<String> =
        addresses.filter(|address| !address.is_empty()).map(str::to_owned).collect();
    let has_port = |address: &str| {
        address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
    };
    match addresses.iter().find(|address| !has_port(address) || address.contains('/')) {
        Some(invalid) => Err(Failure::Usage(format!(
            "invalid server address `{}`; expected host and port, for example 127.0.0.1:7001",
            invalid.escape_debug()
        ))),
        None if addresses.is_empty() => Err(Failure::Usage(
            "no server address given; specify one, for example 127.0.0.1:7001".to_owned(),
        )),
        None => Ok(addresses),
    }
}

fn servers_file() -> Option<PathBuf> {
    env::current_dir()
        .ok()?
        .ancestors()
        .map(|folder| folder.join(DEV_SERVERS_FILE))
        .find(|file| file.is_file())
}

/// Returns the certificates of a server that runs here and manages them itself, if [`find`] would
/// choose that server.
pub(crate) fn local_certificates(explicit_servers: Option<&str>) -> Option<PathBuf> {
    if explicit_servers.is_some() || env::var_os("KV_SERVERS").is_some() {
        return None;
    }
    let servers_file = servers_file()?;
    let addresses = fs::read_to_string(&servers_file).ok()?;

    // Such a server lists only its own address. If there are more, `kvserver dev` has used this
    // directory since, and the certificates do not apply.
    let folder = servers_file.with_file_name("tls");
    if addresses.lines().count() == 1 && folder.is_dir() { Some(folder) } else { None }
}
