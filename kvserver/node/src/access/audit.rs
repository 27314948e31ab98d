//! The audit log: who changed what, and from where. The server that receives a request records it.
//!
//! Invariant: keys appear, but values, passwords, hashes and tokens never do.

use kv_cluster::auth::{Channel, Client, describe_keys};
use kv_cluster::protocol::{NodeError, StoreResult};
use kv_store::auth::{Access, AuthChange, AuthError, Caller};
use kv_store::{Answer, Command, Done, Keys, Operation, Requirement};
use kvclient::protocol::{KvCall, KvOutcome};
use std::borrow::Cow;

/// Writes one line of the audit log.
fn write(client: &Client, user: &str, action: &str, result: &str) {
    let from = client.address.map_or_else(|| "local".to_owned(), |address| address.to_string());
    tracing::info!(target: "audit", user, from, action, result, "audit");
}

fn caller_name<'a>(client: &Client, caller: &'a Caller) -> Cow<'a, str> {
    match (caller, &client.channel) {
        (Caller::User { name, .. }, _) => name.into(),
        (_, Channel::ServerCertificate(certificate)) => {
            format!("(server {})", certificate.server_names()).into()
        }
        (Caller::Server, _) => "(server)".into(),
        (Caller::Anonymous, _) => "(anonymous)".into(),
    }
}

/// Returns an error's message without its advice.
fn reason(error: &impl ToString) -> String {
    error.to_string().split(". ").next().unwrap_or_default().to_owned()
}

/// Records the result of an administrative request.
pub(super) fn record<T>(
    client: &Client,
    caller: &Caller,
    action: &str,
    result: &Result<T, NodeError>,
) {
    match result {
        Ok(_) => write(client, &caller_name(client, caller), action, "ok"),
        // The client repeats the request until it is complete.
        Err(NodeError::UnderWay) => {}
        Err(error) => write(client, &caller_name(client, caller), action, &reason(error)),
    }
}

/// Runs a write. If its client gives up and the write is dropped, it may still be executed, so that
/// is recorded too.
pub(super) async fn unless_cancelled<T>(
    client: &Client,
    caller: &Caller,
    action: Option<&str>,
    request: impl Future<Output = T>,
) -> T {
    struct Guard<'a> {
        client: &'a Client,
        caller: &'a Caller,
        action: Option<&'a str>,
    }

    impl Drop for Guard<'_> {
        fn drop(&mut self) {
            if let Some(action) = self.action {
                write(
                    self.client,
                    &caller_name(self.client, self.caller),
                    action,
                    &reason(&NodeError::Unknown),
                );
            }
        }
    }

    let mut guard = Guard { client, caller, action };
    let result = request.await;
    guard.action = None;
    result
}

/// Records a request before it runs, so that a client cannot avoid the record by hanging up.
pub(crate) fn record_start(client: &Client, caller: &Caller, action: &str) {
    write(client, &caller_name(client, caller), action, "started");
}

pub(super) fn record_failed_login(client: &Client, user: &str, error: AuthError) {
    write(client, user, "log in", &reason(&error));
}

pub(super) fn record_former_member(client: &Client) {
    write(client, &caller_name(client, &Caller::Anonymous), "log in", "not a member");
}

pub(super) fn record_denial(
    client: &Client,
    caller: &Caller,
    requirement: Requirement<'_>,
    error: AuthError,
) {
    let action = match requirement {
        Requirement::Keys(Access::Read, keys) => format!("read {}", describe(keys)),
        Requirement::Keys(_, keys) => format!("write {}", describe(keys)),
        Requirement::Operation(operation) => describe_operation(operation, None),
        Requirement::Command(command) => describe_command(command, None),
        Requirement::Leases(..) | Requirement::AllLeases => "access leases".to_owned(),
        Requirement::Login => "send a request".to_owned(),
        Requirement::Root | Requirement::RootOrUser(_) | Requirement::RootOrRole(_) => {
            "administer".to_owned()
        }
    };
    write(client, &caller_name(client, caller), &action, &reason(&error));
}

/// Records the outcome of a key/value write, unless it is a failed compare-and-swap or a refused
/// append, which changed nothing.
pub(super) fn record_outcome(
    client: &Client,
    caller: &Caller,
    action: &str,
    outcome: Result<&KvOutcome, &NodeError>,
) {
    let result = match outcome {
        Ok(KvOutcome::Swapped { swapped: false }) => return,
        Ok(KvOutcome::Failed {}) => reason(&AuthError::PermissionDenied),
        Ok(KvOutcome::Unknown {}) => reason(&NodeError::Unknown),
        Ok(_) => "ok".to_owned(),
        Err(error) => reason(error),
    };
    write(client, &caller_name(client, caller), action, &result);
}

/// Records the result of a command, unless it succeeded and only read.
pub(super) fn record_command(
    client: &Client,
    caller: &Caller,
    command: &Command,
    result: &StoreResult<Answer>,
) {
    let (done, result) = match result {
        Ok(Ok(answer)) => (Some(&answer.done), format!("ok at revision {}", answer.revision)),
        Ok(Err(error)) => (None, reason(error)),
        Err(error) => (None, reason(error)),
    };
    let action = describe_command(command, done);
    if !action.is_empty() {
        write(client, &caller_name(client, caller), &action, &result);
    }
}

fn describe(keys: &Keys) -> String {
    let parts = describe_keys(keys)
        .into_iter()
        .map(|(name, key)| format!("{name} '{}'", key.escape_ascii()));
    parts.collect::<Vec<_>>().join(" ")
}

/// Describes a write.
pub(super) fn describe_call(call: &KvCall) -> Option<String> {
    let verb = match call {
        KvCall::Get { .. } => return None,
        KvCall::Put { .. } | KvCall::Cas { .. } => "put",
        KvCall::Append { .. } => "append to",
        KvCall::Delete { .. } => "delete",
    };
    Some(format!("{verb} {}", describe(&Keys::One(call.key().into()))))
}

/// Describes the writes that were executed, or all operations if there is no result.
fn describe_operation(operation: &Operation, done: Option<&Done>) -> String {
    let parts: Vec<String> = match (operation, done) {
        (Operation::Read(_), Some(_)) => Vec::new(),
        (Operation::Read(read), None) => vec![format!("read {}", describe(&read.keys))],
        (Operation::Put(put), _) => vec![format!("put {}", describe(&Keys::One(put.key.clone())))],
        (Operation::Delete(delete), _) => vec![format!("delete {}", describe(&delete.keys))],
        (Operation::Txn(txn), Some(Done::Txn(succeeded, answers))) => {
            let branch = if *succeeded { &txn.success } else { &txn.failure };
            branch
                .iter()
                .zip(answers)
                .map(|(operation, answer)| describe_operation(operation, Some(&answer.done)))
                .collect()
        }
        (Operation::Txn(txn), _) => txn
            .success
            .iter()
            .chain(&txn.failure)
            .map(|operation| describe_operation(operation, None))
            .collect(),
    };
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(", ")
}

pub(super) fn describe_command(command: &Command, done: Option<&Done>) -> String {
    match command {
        Command::Do(operation) | Command::DoOverlapping(operation) => {
            describe_operation(operation, done)
        }
        Command::Compact(revision) => format!("compact to revision {revision}"),
        Command::Grant { lease, .. } | Command::GrantNegative { lease, .. } => {
            format!("grant lease {lease:x}")
        }
        Command::Revoke(lease) => format!("revoke lease {lease:x}"),
        Command::SetMetadata { name, .. } => format!("update {name}"),
        Command::Auth(change) => describe_change(change),
    }
}

pub(super) fn describe_change(change: &AuthChange) -> String {
    match change {
        AuthChange::Enable { .. } => "enable authentication".to_owned(),
        AuthChange::Disable => "disable authentication".to_owned(),
        AuthChange::AddUser { user, .. } => format!("add user {user}"),
        AuthChange::DeleteUser { user } => format!("delete user {user}"),
        AuthChange::SetPassword { user, .. } => format!("set the password of user {user}"),
        AuthChange::GrantRole { user, role } => format!("grant role {role} to user {user}"),
        AuthChange::RevokeRole { user, role } => format!("revoke role {role} from user {user}"),
        AuthChange::AddRole { role } => format!("add role {role}"),
        AuthChange::DeleteRole { role } => format!("delete role {role}"),
        AuthChange::GrantPermission { role, permission } => {
            let access = format!("{:?}", permission.access).to_lowercase();
            format!("grant {access} on {} to role {role}", describe(&permission.keys))
        }
        AuthChange::RevokePermission { role, keys } => {
            format!("revoke {} from role {role}", describe(keys))
        }
    }
}
