//! Service discovery on top of the store. Each address is a key, `services/NAME/ADDRESS`, attached
//! to a lease, so clients can watch these keys to see addresses appear and disappear.

use kv_store::{Command, Delete, Keys, LeaseId, MAX_OPERATIONS, Operation, Put, Txn};
use std::collections::BTreeSet;

const KEY_PREFIX: &str = "services/";

/// Validates a service name.
///
/// # Errors
/// Returns an error message if the name is invalid.
pub fn validate_name(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains('/') {
        return Err("invalid service name; it must not be empty or contain a slash".to_owned());
    }
    Ok(text.to_owned())
}

/// Returns the key for an address.
pub fn key(name: &str, address: &str) -> String {
    format!("{KEY_PREFIX}{name}/{address}")
}

/// Returns the keys of one service, or of all services.
pub fn keys(name: Option<&str>) -> Keys {
    Keys::with_prefix(name.map_or(KEY_PREFIX.to_owned(), |name| key(name, "")).as_bytes())
}

/// Returns the service name and the address that a key represents.
pub fn parse_key(key: &[u8]) -> Option<(String, String)> {
    let text = String::from_utf8_lossy(key);
    let (name, address) = text.strip_prefix(KEY_PREFIX)?.split_once('/')?;
    Some((name.to_owned(), address.to_owned()))
}

/// Returns the commands that register these addresses with a lease.
pub fn register(name: &str, addresses: &[String], lease: LeaseId) -> Vec<Command> {
    let addresses: Vec<&String> = addresses.iter().collect::<BTreeSet<_>>().into_iter().collect();
    let put = |address: &&String| {
        let key = key(name, address).as_str().into();
        let value = Some(address.as_str().into());
        Operation::Put(Put { key, value, lease: Some(lease), previous: false })
    };
    let to_txn =
        |chunk: &[&String]| Txn { success: chunk.iter().map(put).collect(), ..Txn::default() };
    addresses
        .chunks(MAX_OPERATIONS)
        .map(|chunk| Command::Do(Operation::Txn(to_txn(chunk))))
        .collect()
}

/// Returns the command that deregisters an address.
pub fn deregister(name: &str, address: &str) -> Command {
    let keys = Keys::One(key(name, address).as_str().into());
    Command::Do(Operation::Delete(Delete { keys, previous: false }))
}

/// Returns the error message for an address that is not registered.
pub fn not_registered_message(name: &str, address: &str) -> String {
    format!(
        "{name} is not registered at {address}, or its registration has expired. Register it again"
    )
}
