//! The audit log: who changed what, and from where. The server that receives a request records it.
//!
//! Each line has a user, the address that the request came from, an action such as `put key 'a'`,
//! and a result: `ok`, or the cause of the failure. The `record_*` functions write lines, and the
//! `describe_*` functions produce the actions.
//!
//! Invariant: keys appear, but values, passwords, hashes and tokens never do.

use kv_cluster::auth::{AuthRequest, Channel, Client, describe_keys};
use kv_cluster::json::format_lease_id;
use kv_cluster::protocol::{NodeError, StoreResult};
use kv_store::auth::{Access, AuthChange, AuthError, Caller};
use kv_store::{Answer, Command, Done, Keys, Operation, Requirement};
use kvclient::protocol::{KvCall, KvOutcome};
use std::borrow::Cow;

/// The result of a request that may or may not have been executed.
const UNKNOWN: &str = "the outcome is unknown";

/// A request that is about to be authorized.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(super) requirement: Requirement<'a>,
    /// The action to record for a denial, if the requirement does not show it.
    pub(super) action: Option<&'a str>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(action: &'a str, requirement: Requirement<'a>) -> Self {
        Attempt { requirement, action: Some(action) }
    }
}

impl<'a> From<Requirement<'a>> for Attempt<'a> {
    fn from(requirement: Requirement<'a>) -> Self {
        Attempt { requirement, action: None }
    }
}

/// Writes one line of the audit log.
fn write_line(client: &Client, user: &str, action: &str, result: &str) {
    let from = client.address.map_or_else(|| "local".to_owned(), |address| address.to_string());
    tracing::info!(target: "audit", user, from, action, result, "audit");
}

/// Returns the user for a line. Callers that are not users get a name in parentheses.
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

/// Returns the first sentence of an error's message.
///
/// Messages have the form "what failed: cause. What to do". The advice is meant for the client, and
/// is of no use to a reader of the log.
fn without_advice(error: &impl ToString) -> String {
    let message = error.to_string();
    match message.split_once(". ") {
        Some((failure, _advice)) => failure.to_owned(),
        None => message,
    }
}

/// Records the result of an administrative request.
pub(crate) fn record<T>(
    client: &Client,
    caller: &Caller,
    action: &str,
    result: &Result<T, impl ToString>,
) {
    let result = match result {
        Ok(_) => "ok".to_owned(),
        Err(error) => without_advice(error),
    };
    write_line(client, &caller_name(client, caller), action, &result);
}

/// Records a change that has not completed, and may do so without another request.
pub(super) fn record_pending(client: &Client, caller: &Caller, action: &str) {
    write_line(client, &caller_name(client, caller), action, "pending");
}

/// Runs `request` and returns its result, which the caller must record.
///
/// If the client hangs up first, this future is dropped, but the request may still be executed. In
/// that case `action`, if there is one, is recorded here with an unknown outcome.
pub(super) async fn record_if_cancelled<T>(
    client: &Client,
    caller: &Caller,
    action: Option<&str>,
    request: impl Future<Output = T>,
) -> T {
    let mut guard = CancellationGuard { client, caller, action };
    let result = request.await;
    guard.action = None;
    result
}

/// Records an action with an unknown outcome when it is dropped.
struct CancellationGuard<'a> {
    client: &'a Client,
    caller: &'a Caller,
    /// `None` if there is nothing to record: the request has completed, or is not audited.
    action: Option<&'a str>,
}

impl Drop for CancellationGuard<'_> {
    fn drop(&mut self) {
        if let Some(action) = self.action {
            let user = caller_name(self.client, self.caller);
            write_line(self.client, &user, action, UNKNOWN);
        }
    }
}

/// Records a request before it runs, so that a client cannot avoid the record by hanging up.
pub(crate) fn record_start(client: &Client, caller: &Caller, action: &str) {
    write_line(client, &caller_name(client, caller), action, "started");
}

pub(super) fn record_failed_login(client: &Client, user: &str, error: AuthError) {
    write_line(client, user, "log in", &without_advice(&error));
}

/// Records that a client was refused because its server certificate does not belong to a member.
pub(super) fn record_former_member(client: &Client) {
    write_line(client, &caller_name(client, &Caller::Anonymous), "log in", "not a member");
}

/// Records a request that was refused because the caller does not meet its requirement.
pub(super) fn record_denial(
    client: &Client,
    caller: &Caller,
    attempt: Attempt<'_>,
    error: AuthError,
) {
    let action = match attempt.action {
        Some(action) => action.to_owned(),
        None => describe_requirement(attempt.requirement),
    };
    write_line(client, &caller_name(client, caller), &action, &without_advice(&error));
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
        // The key/value protocol has no error for a denial, and reports it as a failure.
        Ok(KvOutcome::Failed {}) => without_advice(&AuthError::PermissionDenied),
        Ok(KvOutcome::Unknown {}) | Err(NodeError::Unknown) => UNKNOWN.to_owned(),
        Ok(_) => "ok".to_owned(),
        Err(error) => without_advice(error),
    };
    write_line(client, &caller_name(client, caller), action, &result);
}

/// Records the result of a command, unless it succeeded and only read.
pub(crate) fn record_command(
    client: &Client,
    caller: &Caller,
    command: &Command,
    result: &StoreResult<Answer>,
) {
    let (done, result_text) = match result {
        Ok(Ok(answer)) => (Some(&answer.done), format!("ok at revision {}", answer.revision)),
        Ok(Err(error)) => (None, without_advice(error)),
        Err(NodeError::Unknown) => (None, UNKNOWN.to_owned()),
        Err(error) => (None, without_advice(error)),
    };
    let actions = command_actions(command, done);
    if !actions.is_empty() {
        write_line(client, &caller_name(client, caller), &actions.join(", "), &result_text);
    }
}

/// Describes a request by what it needs.
fn describe_requirement(requirement: Requirement<'_>) -> String {
    let verb = |access| match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "read and write",
    };
    match requirement {
        Requirement::Keys(access, keys) => format!("{} {}", verb(access), describe_range(keys)),
        Requirement::Operation(operation) => operation_actions(operation, None).join(", "),
        Requirement::Command(command) => describe_command(command),
        Requirement::Leases(access, leases) => {
            let verb = if access == Access::Read { "read" } else { "renew" };
            let ids: Vec<String> = leases.iter().copied().map(format_lease_id).collect();
            format!("{verb} lease {}", ids.join(", "))
        }
        Requirement::AllLeases => "list leases".to_owned(),
        Requirement::Login => "send a request".to_owned(),
        Requirement::Root => "administer".to_owned(),
        Requirement::RootOrUser(user) => format!("read user {user}"),
        Requirement::RootOrRole(role) => format!("read role {role}"),
    }
}

/// Describes keys, for example as `key 'a'`, `prefix 'a/'` or `from 'a' end 'c'`.
fn describe_range(keys: &Keys) -> String {
    let parts = describe_keys(keys)
        .into_iter()
        .map(|(name, key)| format!("{name} '{}'", key.escape_ascii()));
    parts.collect::<Vec<_>>().join(" ")
}

/// Describes a call of the key/value protocol. Returns `None` if it cannot change anything.
pub(super) fn describe_call(call: &KvCall) -> Option<String> {
    let verb = match call {
        KvCall::Get { .. } => return None,
        _ if call.key().is_empty() => return None,
        // In this protocol, an empty value deletes the key.
        KvCall::Put { value, .. } | KvCall::Cas { to: value, .. } if value.is_empty() => "delete",
        KvCall::Put { .. } | KvCall::Cas { .. } => "put",
        KvCall::Append { .. } => "append to",
        KvCall::Delete { .. } => "delete",
    };
    Some(format!("{verb} {}", describe_range(&Keys::One(call.key().into()))))
}

/// Lists the actions of an operation.
///
/// If its result `done` is known, these are the writes that were executed, so the list is empty if
/// it only read. Otherwise they are everything that needs a permission, including the conditions
/// and both branches of a transaction.
fn operation_actions(operation: &Operation, done: Option<&Done>) -> Vec<String> {
    match (operation, done) {
        (Operation::Read(_), Some(_)) => Vec::new(),
        (Operation::Read(read), None) => vec![format!("read {}", describe_range(&read.keys))],
        (Operation::Put(put), _) => {
            let verb = if put.previous && done.is_none() { "read and put" } else { "put" };
            let mut action = format!("{verb} {}", describe_range(&Keys::One(put.key.clone())));
            if let Some(lease) = put.lease
                && lease != 0
            {
                action += &format!(" with lease {}", format_lease_id(lease));
            }
            vec![action]
        }
        (Operation::Delete(delete), _) => {
            let verb = if delete.previous && done.is_none() { "read and delete" } else { "delete" };
            vec![format!("{verb} {}", describe_range(&delete.keys))]
        }
        (Operation::Txn(txn), Some(Done::Txn(succeeded, answers))) => {
            let branch = if *succeeded { &txn.success } else { &txn.failure };
            let mut actions = Vec::new();
            for (operation, answer) in branch.iter().zip(answers) {
                actions.extend(operation_actions(operation, Some(&answer.done)));
            }
            actions
        }
        (Operation::Txn(txn), _) => {
            let mut actions = Vec::new();
            for compare in &txn.compare {
                actions.push(format!("compare {}", describe_range(&compare.keys)));
            }
            for operation in txn.success.iter().chain(&txn.failure) {
                actions.extend(operation_actions(operation, None));
            }
            if actions.is_empty() {
                actions.push("run an empty transaction".to_owned());
            }
            actions
        }
    }
}

/// Describes a command whose result is not known.
pub(super) fn describe_command(command: &Command) -> String {
    command_actions(command, None).join(", ")
}

/// Like [`operation_actions`], for any command.
fn command_actions(command: &Command, done: Option<&Done>) -> Vec<String> {
    let action = match command {
        Command::Do(operation) | Command::DoOverlapping(operation) => {
            return operation_actions(operation, done);
        }
        Command::Compact(revision) => format!("compact to revision {revision}"),
        Command::Grant { lease, .. } | Command::GrantNegative { lease, .. } => {
            format!("grant lease {}", format_lease_id(*lease))
        }
        Command::Revoke(lease) => format!("revoke lease {}", format_lease_id(*lease)),
        Command::SetMetadata { .. } if matches!(done, Some(Done::Txn(false, _))) => {
            return Vec::new();
        }
        Command::SetMetadata { name, .. } => format!("update {name}"),
        Command::Auth(change) => describe_change(change),
    };
    vec![action]
}

pub(super) fn describe_auth_request(request: &AuthRequest) -> String {
    match request {
        AuthRequest::WhoAmI => "check the login".to_owned(),
        AuthRequest::Login => "create a login token".to_owned(),
        AuthRequest::Overview => "list users and roles".to_owned(),
        AuthRequest::Enable => "enable authentication".to_owned(),
        AuthRequest::AddUser(user, _) => format!("add user {user}"),
        AuthRequest::SetPassword(user, _) => format!("set the password of user {user}"),
        AuthRequest::Change(change) => describe_change(change),
    }
}

fn describe_change(change: &AuthChange) -> String {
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
            format!("grant {access} on {} to role {role}", describe_range(&permission.keys))
        }
        AuthChange::RevokePermission { role, keys } => {
            format!("revoke {} from role {role}", describe_range(keys))
        }
    }
}
