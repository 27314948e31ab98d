//! Service discovery on top of the store. Each address is a key, `services/NAME/ADDRESS`, attached
//! to a lease, so clients can watch these keys to see addresses appear and disappear.
//!
//! Decision: a deregistration first rewrites the key unchanged, so that the history distinguishes
//! it from the end of a lease. Rejected: detaching the key from its lease, which would leave it
//! forever if the client failed before the deletion.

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
    let prefix = match name {
        Some(name) => format!("{KEY_PREFIX}{name}/"),
        None => KEY_PREFIX.to_owned(),
    };
    Keys::with_prefix(prefix.as_bytes())
}

/// Returns the service name and the address that a key represents.
pub fn parse_key(key: &[u8]) -> Option<(String, String)> {
    let text = String::from_utf8_lossy(key);
    let (name, address) = text.strip_prefix(KEY_PREFIX)?.split_once('/')?;
    Some((name.to_owned(), address.to_owned()))
}

/// Returns the commands that register these addresses with a lease.
pub fn register(name: &str, addresses: &[String], lease: LeaseId) -> Vec<Command> {
    // A transaction must not put a key twice, and its number of operations is limited.
    let unique_addresses = Vec::from_iter(BTreeSet::from_iter(addresses));
    let mut commands = Vec::new();
    for chunk in unique_addresses.chunks(MAX_OPERATIONS) {
        let success = chunk.iter().map(|address| put_address(name, address, lease)).collect();
        commands.push(Command::Do(Operation::Txn(Txn { success, ..Txn::default() })));
    }
    commands
}

fn put_address(name: &str, address: &str, lease: LeaseId) -> Operation {
    let key = key(name, address).as_str().into();
    Operation::Put(Put { key, value: Some(address.into()), lease: Some(lease), previous: false })
}

/// Returns the command to send before [`deregister`], so that no `kv service run` registers the
/// address again. The store refuses it if the address is not registered, or if it is full.
pub fn announce_deregistration(name: &str, address: &str) -> Command {
    let key = key(name, address).as_str().into();
    Command::Do(Operation::Put(Put { key, value: None, lease: None, previous: false }))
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
