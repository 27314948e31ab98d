//! Parses the values of settings.

use super::table::{Kind, Setting};
use anyhow::{Context, Result, bail, ensure};
use bytesize::ByteSize;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use tracing_subscriber::filter::LevelFilter;

/// The limit on durations, which keeps the arithmetic on timeouts from overflowing.
const MAX_YEARS: u32 = 1_000;
/// 365.25 days, as in `humantime`.
const YEAR: Duration = Duration::from_secs(31_557_600);

/// A server in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeEntry {
    /// Its name in the list.
    pub(crate) name: String,
    /// The address for servers and clients.
    pub(crate) address: String,
    /// Its HTTP address, if the settings specify one.
    pub(crate) http: Option<String>,
}

/// Validates a value and returns the text to store.
///
/// # Errors
/// Returns a message if the value is invalid.
pub(crate) fn validate(setting: &Setting, text: &str) -> Result<String> {
    let is_valid = match setting.kind {
        Kind::Text => !text.is_empty(),
        Kind::Path if !text.is_empty() => {
            return expand_path(text)
                .with_context(|| format!("invalid {} `{}`", setting.name, text.escape_debug()));
        }
        Kind::Path => false,
        Kind::Id => trailing_number(text).is_some(),
        Kind::Nodes => {
            // The parser's error is more precise than the general one below.
            parse_nodes(text).context(setting.name)?;
            true
        }
        Kind::Address => is_address(text),
        // These are other servers, and no server listens on port 0.
        Kind::Addresses => {
            let addresses = without_ids(text);
            if is_list_of(&addresses, |address| port_of(address).is_some_and(|port| port > 0)) {
                return Ok(addresses);
            }
            false
        }
        // The plan reports other mistakes.
        Kind::Hosts => is_list_of(text, |host| {
            !host.contains(char::is_whitespace) && !host.contains(['/', '*', '@', '?'])
        }),
        Kind::AddressOrOff => text == "off" || is_address(text),
        Kind::Duration => {
            let time = parse_duration(text).unwrap_or_default();
            ensure!(
                time <= MAX_YEARS * YEAR,
                "{} is `{}`; expected at most {MAX_YEARS} years",
                setting.name,
                text.escape_debug()
            );
            time >= Duration::from_millis(1)
        }
        Kind::SizeOrOff if text == "off" => true,
        Kind::Size | Kind::SizeOrOff => parse_size(text).is_some_and(|bytes| bytes > 0),
        Kind::Number => text.parse::<u32>().is_ok_and(|number| number > 0),
        Kind::Switch => parse_bool(text).is_some(),
        // The library also accepts numbers and empty text, but this setting does not.
        Kind::Level => LevelFilter::from_str(text).is_ok() && text.starts_with(char::is_alphabetic),
        Kind::Service => text.parse::<kv_node::Service>().is_ok(),
    };
    if is_valid {
        return Ok(text.to_owned());
    }

    let problem = if text.is_empty() {
        "has no value".to_owned()
    } else {
        format!("is `{}`", text.escape_debug())
    };
    bail!("{} {problem}; expected {}", setting.name, setting.kind.expected())
}

/// Expands `~` in a path as a shell would. Not every shell does this in an option value, and none
/// does it in environment variables or files.
///
/// # Errors
/// Returns a message for a path that would otherwise be taken literally.
pub(crate) fn expand_path(text: &str) -> Result<String> {
    let home_variable = if cfg!(windows) { "USERPROFILE" } else { "HOME" };
    // Use an existing path as it is: earlier versions took `~` and `$` literally when creating
    // directories, and that data must still be found.
    if Path::new(text).exists() {
        return Ok(text.to_owned());
    }
    ensure!(!text.starts_with('$'), "variables are not expanded; use the full path");
    let Some(rest) = text.strip_prefix('~') else { return Ok(text.to_owned()) };
    if !(rest.is_empty() || rest.starts_with(std::path::is_separator)) {
        bail!("other users' home directories are not expanded; use the full path");
    }
    match std::env::var(home_variable) {
        Ok(home) if Path::new(&home).is_absolute() => Ok(home + rest),
        _ => bail!(
            "cannot expand ~, because {home_variable} is not an absolute path; use the full path"
        ),
    }
}

/// Returns the number at the end of a server name.
pub(crate) fn trailing_number(name: &str) -> Option<u8> {
    const MAX_NAME_BYTES: usize = 63;

    if name.len() > MAX_NAME_BYTES || !name.chars().all(is_name_character) {
        return None;
    }
    let prefix = name.trim_end_matches(|c: char| c.is_ascii_digit());
    name[prefix.len()..].parse().ok()
}

/// Returns whether names are zero-based, like StatefulSet pods. If so, `kv-0` is s1.
fn are_zero_based<'a>(mut names: impl Iterator<Item = &'a str>) -> bool {
    names.any(|name| trailing_number(name) == Some(0))
}

fn server_from_name(name: &str, is_zero_based: bool) -> Option<Server> {
    let number = trailing_number(name)?;
    let id = if is_zero_based { number.checked_add(1)? } else { number };
    if id == 0 { None } else { Some(Server(id)) }
}

/// Returns the server with this name, whether or not the list contains it.
pub(crate) fn find(name: &str, nodes: &BTreeMap<Server, NodeEntry>) -> Option<Server> {
    if let Some((server, _)) = nodes.iter().find(|(_, node)| node.name.eq_ignore_ascii_case(name)) {
        return Some(*server);
    }

    // Messages and suggested options use the names s1, s2 and so on.
    if let Some(digits) = name.strip_prefix('s')
        && let Ok(id @ 1..) = digits.parse::<u8>()
    {
        return Some(Server(id));
    }
    server_from_name(name, has_zero_based_names(nodes))
}

/// Returns the server that a name stands for in a list without other names.
pub(crate) fn find_alone(name: &str) -> Option<Server> {
    Some(Server(trailing_number(name)?.max(1)))
}

/// Returns whether the names in this list are zero-based.
pub(crate) fn has_zero_based_names(nodes: &BTreeMap<Server, NodeEntry>) -> bool {
    are_zero_based(nodes.values().map(|node| &*node.name))
}

/// Lists the servers for a message. A zero-based name is followed by its ID, which differs.
pub(crate) fn describe_nodes(nodes: &BTreeMap<Server, NodeEntry>) -> String {
    let names: Vec<String> = if has_zero_based_names(nodes) {
        nodes.iter().map(|(server, node)| format!("{} ({server})", node.name)).collect()
    } else {
        nodes.keys().map(Server::to_string).collect()
    };
    names.join(", ")
}

/// Returns the server to remove. A new server's list does not have to include it, and might not
/// reveal whether names are zero-based.
///
/// # Errors
/// Returns a message if the name is ambiguous.
pub(crate) fn find_replaced_server(
    name: &str,
    nodes: &BTreeMap<Server, NodeEntry>,
) -> Result<Option<Server>> {
    // Only the first server's name can end in 0.
    let Some(server) = find(name, nodes) else { return Ok(find_alone(name)) };
    let is_listed = nodes.contains_key(&server) || has_zero_based_names(nodes);
    let is_unambiguous = !name.contains(['-', '_']);
    if is_listed || is_unambiguous {
        return Ok(Some(server));
    }
    bail!(
        "ambiguous server {name}, because numbering may start at 0 or 1. Use the ID from `kv \
         cluster peers`, for example s1, or add the first server to cluster.nodes"
    )
}

/// Parses `s1=host:port,s2=host:port`. The port may be followed by the HTTP address: `/host:port`.
pub(crate) fn parse_nodes(text: &str) -> Result<BTreeMap<Server, NodeEntry>> {
    let mut nodes: BTreeMap<Server, NodeEntry> = BTreeMap::new();
    let entries = split_list(text);
    let names = entries.iter().filter_map(|node| node.split_once('=')).map(|(name, _)| name.trim());
    let is_zero_based = are_zero_based(names);
    for node in &entries {
        let (server, entry) = parse_entry(node, is_zero_based)?;
        let name = entry.name.clone();
        if let Some(other) = nodes.values().find(|other| other.address == entry.address) {
            bail!("{} and {name} have the same address, {}", other.name, entry.address);
        }
        if let Some(other) = nodes.get(&server) {
            ensure!(other.name != name, "duplicate server {name}. Give each server its own ID");
            bail!("{} and {name} both refer to {server}. Give each server its own ID", other.name);
        }
        nodes.insert(server, entry);
    }
    ensure!(!nodes.is_empty(), "the list of servers is empty; expected {}", Kind::Nodes.expected());
    Ok(nodes)
}

/// Parses one server of such a list.
fn parse_entry(text: &str, is_zero_based: bool) -> Result<(Server, NodeEntry)> {
    let Some((name, addresses)) = text.split_once('=') else {
        bail!("invalid server `{}`; expected {}", text.escape_debug(), Kind::Nodes.expected());
    };
    let name = name.trim();
    let Some(server) = server_from_name(name, is_zero_based) else {
        bail!("invalid ID `{}`; expected {}", name.escape_debug(), Kind::Id.expected());
    };

    let (address, http) = match addresses.split_once('/') {
        Some((address, http)) => (parse_address(address, name)?, Some(parse_address(http, name)?)),
        None => (parse_address(addresses, name)?, None),
    };
    Ok((server, NodeEntry { name: name.to_owned(), address, http }))
}

/// Parses an address of the server `name`.
fn parse_address(text: &str, name: &str) -> Result<String> {
    ensure!(
        is_address(text.trim()),
        "invalid address `{}` for {name}; expected {}",
        text.escape_debug(),
        Kind::Address.expected()
    );
    Ok(text.trim().to_owned())
}

/// Splits a comma-separated list.
pub(crate) fn split_list(text: &str) -> Vec<String> {
    text.split(',').map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
}

/// Removes the IDs from a list of addresses that is written like `cluster.nodes`.
fn without_ids(text: &str) -> String {
    let mut addresses = split_list(text);
    for address in &mut addresses {
        if let Some((id, rest)) = address.split_once('=')
            && trailing_number(id.trim()).is_some()
        {
            *address = rest.trim().to_owned();
        }
    }
    addresses.join(",")
}

/// Returns whether a comma-separated list is not empty, and all of its items are valid.
fn is_list_of(text: &str, is_valid: fn(&str) -> bool) -> bool {
    let items = split_list(text);
    !items.is_empty() && items.iter().all(|item| is_valid(item))
}

/// Returns whether this is a valid host, optionally with a port.
pub(super) fn is_host(text: &str) -> bool {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse::<IpAddr>().is_ok() || is_host_name(text) || is_address(text)
}

/// Returns whether this is a host with a port. Host names are resolved only when they are used.
fn is_address(text: &str) -> bool {
    port_of(text).is_some()
}

/// Returns the port of a valid address.
fn port_of(address: &str) -> Option<u16> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Some(address.port());
    }
    let (host, port) = address.rsplit_once(':')?;
    if is_host_name(host) { port.parse().ok() } else { None }
}

/// Returns whether a resolver could know this name. Docker's names may have underscores.
fn is_host_name(text: &str) -> bool {
    // RFC 1035, section 2.3.4.
    const MAX_NAME_BYTES: usize = 253;
    const MAX_LABEL_BYTES: usize = 63;

    let name = text.strip_suffix('.').unwrap_or(text);
    let labels: Vec<&str> = name.split('.').collect();
    let is_label = |label: &&str| {
        (1..=MAX_LABEL_BYTES).contains(&label.len()) && label.chars().all(is_name_character)
    };

    // Resolvers accept short forms of IPv4 addresses, such as `0`, but not `10.0.0.300`.
    let is_numeric = name.chars().all(|c| c.is_ascii_digit() || c == '.');
    if is_numeric && labels.len() >= 4 {
        return labels.len() == 4 && labels.iter().all(|label| label.parse::<u8>().is_ok());
    }
    name.len() <= MAX_NAME_BYTES && labels.iter().all(is_label)
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '_')
}

pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(text).ok()
}

pub(crate) fn parse_size(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.as_u64())
}

/// Parses a boolean in any of the usual spellings.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_names_resolve_against_the_node_list() {
        let resolve = |list: &str, name: &str| {
            let nodes = parse_nodes(list).expect("a list");
            find_replaced_server(name, &nodes)
                .map(|server| server.map(|server| server.0))
                .map_err(drop)
        };
        let pods = "kv-0=a:1,kv-1=b:1,kv-2=c:1";
        assert_eq!(resolve(pods, "kv-1"), Ok(Some(2)));
        assert_eq!(resolve(pods, "KV-2"), Ok(Some(3)));
        assert_eq!(resolve(pods, "kv-3"), Ok(Some(4)));
        // IDs, as used in messages.
        assert_eq!(resolve(pods, "s3"), Ok(Some(3)));
        assert_eq!(resolve("node-00=a:1,node-01=b:1", "node-01"), Ok(Some(2)));
        assert_eq!(resolve("s0=a:1,s1=b:1", "s1"), Ok(Some(2)));
        assert_eq!(resolve("kv-1=a:1,kv-2=b:1", "kv-2"), Ok(Some(2)));
        // A new server whose list contains only itself.
        assert!(resolve("kv-3=a:1", "kv-1").is_err());
        assert_eq!(resolve("kv-0=z:1,kv-3=a:1", "kv-1"), Ok(Some(2)));
        assert_eq!(resolve("s4=a:1", "s1"), Ok(Some(1)));
        assert_eq!(resolve("s4=a:1", "node1"), Ok(Some(1)));
        assert_eq!(resolve("s4=a:1", "kv-0"), Ok(Some(1)));
        assert_eq!(resolve("s4=a:1", "node00"), Ok(Some(1)));
        assert_eq!(resolve("s4=a:1", ""), Ok(None));
        assert!(
            parse_nodes("kv-0=a:1,kv-00=b:1").is_err()
                && parse_nodes("kv-0=a:1,kv-255=b:1").is_err()
        );
    }
}
