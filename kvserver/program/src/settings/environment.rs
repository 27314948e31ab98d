//! Reads settings from the environment.
//!
//! Invariants
//! - A variable that looks like a setting but is unknown is an error, and the closest match is
//!   suggested. Otherwise, misspelling the server list variable would start a single-server
//!   cluster.
//! - An empty variable is treated as unset.
//! - Kubernetes and Docker set similar-looking variables that hold service addresses. These are
//!   recognized by their format, because some may be missing and a service may have the same name
//!   as a setting.

use super::table::{SETTINGS, closest_match, normalize};
use std::collections::BTreeMap;
use std::ffi::OsString;

const PREFIX: &str = "KVSERVER_";

/// The variable that holds the path of the settings file.
pub(crate) const CONFIG_VARIABLE: &str = "KVSERVER_CONFIG";

/// The values of the variables that correspond to settings.
pub(crate) type Variables = BTreeMap<String, String>;

/// Extracts the settings from these variables.
///
/// # Errors
/// Returns a message for every invalid variable.
pub(crate) fn read(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Variables, Vec<String>> {
    let mut settings = Variables::new();
    let mut errors = Vec::new();
    for (name, text) in &with_prefix(variables) {
        // On Windows, variable names are case-insensitive.
        let normalized = if cfg!(windows) { name.to_ascii_uppercase() } else { name.clone() };
        if normalized == CONFIG_VARIABLE || is_service_variable(name, &text.to_string_lossy()) {
            continue;
        }
        if !SETTINGS.iter().any(|setting| setting.variable() == normalized) {
            errors.push(format!("unknown variable {}; {}", name.escape_debug(), suggestion(name)));
        } else if let Some(text) = text.to_str() {
            settings.insert(normalized, text.to_owned());
        } else {
            errors.push(format!("{name} is not valid UTF-8"));
        }
    }
    if errors.is_empty() { Ok(settings) } else { Err(errors) }
}

/// Returns the variables that start with [`PREFIX`], in any case, and are not empty.
fn with_prefix(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> BTreeMap<String, OsString> {
    let mut found = BTreeMap::new();
    for (name, text) in variables {
        let name = name.to_string_lossy().into_owned();
        let has_prefix =
            name.get(..PREFIX.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(PREFIX));
        let is_empty = text.to_str().is_some_and(|text| text.trim().is_empty());
        if has_prefix && !is_empty {
            found.insert(name, text);
        }
    }
    found
}

/// Returns whether Kubernetes or Docker has set this variable. For a service named `kvserver`, they
/// set KVSERVER_SERVICE_HOST, KVSERVER_SERVICE_PORT_HTTP, KVSERVER_PORT_80_TCP_ADDR and others.
/// Docker links also set KVSERVER_ENV_ with the other container's variables.
fn is_service_variable(name: &str, text: &str) -> bool {
    let is_port = |rest: &str| {
        let (number, protocol) = rest.split_once('_').unwrap_or((rest, ""));
        let protocol = protocol.split('_').next().unwrap_or_default();
        number.parse::<u16>().is_ok() && matches!(protocol, "TCP" | "UDP" | "SCTP")
    };
    name.ends_with("_SERVICE_HOST")
        || format!("{name}_").contains("_SERVICE_PORT_")
        || name.contains("_ENV_")
        || name
            .match_indices("_PORT_")
            .any(|(index, marker)| is_port(&name[index + marker.len()..]))
        || (name.ends_with("_PORT") && text.contains("://"))
        || name.strip_suffix("_NAME").is_some_and(|name| is_link(name, text))
}

/// Returns whether this is Docker's name for a linked container: `/web/db`, set as `DB_NAME` in the
/// container `web`.
fn is_link(name: &str, text: &str) -> bool {
    let alias =
        text.strip_prefix('/').and_then(|text| text.split_once('/')).map(|(_, alias)| alias);
    alias.is_some_and(|alias| alias.replace('-', "_").eq_ignore_ascii_case(name))
}

/// Suggests a similar variable, or points to the help.
fn suggestion(name: &str) -> String {
    // Compare the names without the prefix, which would make all of them look similar.
    let mut variables: Vec<String> = SETTINGS.iter().map(|setting| setting.variable()).collect();
    variables.push(CONFIG_VARIABLE.to_owned());
    let known: Vec<&str> = variables.iter().map(|variable| &variable[PREFIX.len()..]).collect();
    let name = &name[PREFIX.len()..];

    // If none is similar, the user may have omitted the section.
    let matches_without_section = |known: &&str| {
        known
            .split_once('_')
            .is_some_and(|(_, short_name)| normalize(short_name) == normalize(name))
    };
    let closest = closest_match(name, known.iter().copied())
        .or_else(|| known.iter().copied().find(matches_without_section));
    match closest {
        Some(closest) => format!("did you mean {PREFIX}{closest}?"),
        None => {
            "`kvserver run --help` lists all settings (--raft-heartbeat is KVSERVER_RAFT_HEARTBEAT)"
                .to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_variables(variables: &[(&str, &str)]) -> Result<Variables, Vec<String>> {
        read(variables.iter().map(|(name, text)| (name.into(), text.into())))
    }

    #[test]
    fn kubernetes_and_docker_service_variables_are_ignored() {
        for (name, text) in [
            ("KVSERVER_SERVICE_HOST", "10.0.0.1"),
            ("KVSERVER_SERVICE_PORT", "8080"),
            ("KVSERVER_SERVICE_PORT_HTTP", "8080"),
            ("KVSERVER_PORT", "tcp://10.0.0.1:8080"),
            ("KVSERVER_PORT_8080_TCP", "tcp://10.0.0.1:8080"),
            ("KVSERVER_PORT_53_UDP_ADDR", "10.0.0.1"),
            ("KVSERVER_HTTP_SERVICE_HOST", "10.0.0.2"),
            ("KVSERVER_CLUSTER_PORT", "udp://10.0.0.2:80"),
            ("KVSERVER_RAFT_PORT_80_TCP_PROTO", "tcp"),
            ("KVSERVER_NAME", "/web/kvserver"),
            ("KVSERVER_CLUSTER_NAME", "/web/kvserver-cluster"),
            ("KVSERVER_ENV_PATH", "/bin"),
            ("KVSERVER_1_ENV_KVSERVER_ID", "s1"),
        ] {
            assert_eq!(read_variables(&[(name, text)]), Ok(Variables::new()), "{name}");
        }
        for (name, text) in [
            ("KVSERVER_PORT", "7001"),
            ("KVSERVER_NAME", "kv"),
            ("KVSERVER_HTTP_PORT", "8080"),
            ("KVSERVER_PORT_HTTP", "8080"),
            ("KVSERVER_CLUSTER_NODE", "s1=127.0.0.1:7001"),
        ] {
            assert!(read_variables(&[(name, text)]).is_err(), "accepted {name}");
        }
        assert!(SETTINGS.iter().all(|setting| !is_service_variable(&setting.variable(), "kv")));
    }

    #[test]
    fn an_empty_variable_counts_as_unset() {
        let settings = read_variables(&[
            ("KVSERVER_CLUSTER_JOIN", ""),
            ("KVSERVER_ID", " "),
            ("KVSERVER_CLUSTER_NAME", "a"),
        ]);
        assert_eq!(
            settings,
            Ok(Variables::from([("KVSERVER_CLUSTER_NAME".to_owned(), "a".to_owned())]))
        );
    }
}
