//! Routes each call to the handler of its method, whether it has arrived as gRPC or as JSON.
//!
//! `handle_call` records the metrics, `dispatch_with_limits` ends the call at its deadline or when
//! a stream must move to another server, and `dispatch` selects the handler by the method's name.
//! `ROUTES` maps the paths of the JSON gateway to these names.

use crate::access::audit::{self, Attempt};
use crate::etcd::classify::{carries_many_requests, only_reads, request_kind};
use crate::etcd::context::ServerContext;
use crate::etcd::exchange::{RequestStream, ResponseStream, unary, unary_uncancellable};
use crate::etcd::lock::queue_keys;
use crate::etcd::messages::LeaderRequest;
use crate::etcd::status::{Code, Status};
use crate::etcd::{lease, watch};
use http::{HeaderMap, HeaderName};
use kv_cluster::protocol::NodeError;
use kv_http::metrics::{EtcdMetrics, MethodMetrics, RequestKind, RequestOutcome, Ticket};
use kv_store::Requirement;
use kv_store::auth::{Access, AuthError};
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;
use tokio::time::sleep;
use tracing::Instrument;

/// The properties of a call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Call<'a> {
    /// The service and the method, for example `etcdserverpb.KV/Range`.
    pub(crate) method: &'a str,
    /// Whether the caller prefers an error to waiting for longer than an election.
    pub(crate) needs_leader: bool,
    /// How long the caller waits.
    pub(crate) timeout: Option<Duration>,
}

/// Reads the header `grpc-timeout`: up to eight digits and a unit.
pub(crate) fn parse_timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    const TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");

    let Some(header) = headers.get(TIMEOUT_HEADER) else { return Ok(None) };
    let malformed_error =
        || Status::new(Code::Internal, format!("malformed grpc-timeout: {header:?}"));
    let (unit, digits) = header.as_bytes().split_last().ok_or_else(malformed_error)?;
    if !(1..=8).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return Err(malformed_error());
    }

    let count = digits.iter().fold(0, |count, digit| 10 * count + u32::from(digit - b'0'));
    let unit = match unit {
        b'H' => Duration::from_secs(3_600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return Err(malformed_error()),
    };
    Ok(Some(unit * count))
}

/// Records the end of a call when it is dropped, which may happen before the call returns.
struct CallMetricsGuard<'a> {
    metrics: &'a MethodMetrics,
    /// The error to record; `None` for success. It is `Canceled` until the call returns.
    code: Option<Code>,
}

impl Drop for CallMetricsGuard<'_> {
    fn drop(&mut self) {
        self.metrics.record_end(self.code.map(|code| format!("{code:?}")));
    }
}

/// Counts a request that fails before it reaches its handler. Returns the error.
pub(crate) fn refuse(ctx: &ServerContext, method: &str, error: Status) -> Status {
    if let Some(kind) = request_kind(method) {
        ctx.session.begin_request(kind).finish(error.outcome);
    }
    error
}

/// Handles a call, and records it in etcd's metrics.
pub(crate) async fn handle_call(
    ctx: &ServerContext,
    call: &Call<'_>,
    requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let mut guard = None;
    if let Some(metrics) = ctx.method_metrics.get(call.method) {
        metrics.started.inc();
        guard = Some(CallMetricsGuard { metrics, code: Some(Code::Canceled) });
    }
    let span = tracing::debug_span!("request", method = call.method);
    let result = pin!(dispatch_with_limits(ctx, call, requests, responses)).instrument(span).await;
    if let Some(guard) = &mut guard {
        guard.code = result.as_ref().err().map(|error| error.code);
    }
    result
}

/// Counts and times a call, and runs it until its deadline.
async fn dispatch_with_limits(
    ctx: &ServerContext,
    call: &Call<'_>,
    requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let time_limit = if ignores_deadline(call.method) { None } else { call.timeout };
    let mut deadline = pin!(async {
        match time_limit {
            Some(Duration::ZERO) => {}
            Some(duration) => sleep(duration).await,
            None => pending().await,
        }
        Status::new(Code::DeadlineExceeded, "context deadline exceeded")
    });

    if call.needs_leader {
        let result = tokio::select! {
            biased;
            result = Box::pin(ctx.wait_for_leader()) => result,
            error = &mut deadline => Err(error),
        };
        result.map_err(|error| refuse(ctx, call.method, error))?;
    }

    let has_many_requests = carries_many_requests(call.method);
    let kind = if has_many_requests { None } else { request_kind(call.method) };
    let mut ticket = kind.map(|kind| ctx.session.begin_request(kind));

    // Boxed, to keep unary calls small.
    let interruption = async { Box::pin(stream_interrupted(ctx, call)).await };

    let result = {
        // Pinned here, because `select!` would copy it.
        let handler = pin!(dispatch(ctx, call.method, &mut ticket, requests, responses));
        tokio::select! {
            biased;
            error = deadline => Err(error),
            error = interruption, if is_streaming(call.method) => Err(error),
            result = handler => result,
        }
    };

    let outcome = RequestOutcome::of(&result);
    if let Some(ticket) = ticket {
        ticket.finish(outcome);
    } else if has_many_requests && outcome == RequestOutcome::Invalid && ctx.replica().is_ok() {
        // The stream has ended at a request that could not be decoded.
        return result.map_err(|error| refuse(ctx, call.method, error));
    }
    result
}

/// Whether a method runs past its caller's deadline. Changes of membership and leadership must not
/// stop halfway.
fn ignores_deadline(method: &str) -> bool {
    method.starts_with("etcdserverpb.Cluster/") || method.ends_with("/MoveLeader")
}

/// Completes when the caller of a stream should move to another server.
async fn stream_interrupted(ctx: &ServerContext, call: &Call<'_>) -> Status {
    let follows_writes =
        matches!(call.method, "etcdserverpb.Watch/Watch" | "v3electionpb.Election/Observe");
    tokio::select! {
        // etcd's clients then log in with the password that they have, and resume the stream.
        () = ctx.session.identity_lost() => Status::new(Code::Unavailable, "the caller's rights have changed. Open the stream again"),
        error = ctx.leader_lost(call.needs_leader), if call.needs_leader || follows_writes => error,
        () = ctx.wait_for_shutdown() => NodeError::Stopping.into(),
    }
}

/// Returns what a method requires regardless of its request. Permissions for keys and leases are
/// checked later.
fn method_requirement(
    service: &str,
    method: &str,
    lacks_certificate: bool,
) -> Option<Requirement<'static>> {
    match (service, method) {
        ("etcdserverpb.Cluster", "MemberList")
        | ("etcdserverpb.Maintenance", "Alarm" | "Status") => Some(Requirement::Login),
        (_, "LeaseGrant") => Some(Requirement::Login),
        ("etcdserverpb.Cluster" | "etcdserverpb.Maintenance", _) | (_, "Compact") => {
            Some(Requirement::Root)
        }
        ("grpc.health.v1.Health", _) if lacks_certificate => Some(Requirement::Login),
        _ => None,
    }
}

/// Runs one of the frequent methods, or passes the call on to [`dispatch_others`].
async fn dispatch(
    ctx: &ServerContext,
    full_name: &str,
    ticket: &mut Option<Ticket<'_>>,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    match full_name.split_once('/').unwrap_or_default() {
        ("etcdserverpb.KV", "Range") => {
            ctx.range(&requests.single_message().await?, responses).await
        }
        ("etcdserverpb.KV", "Put") => {
            unary(requests, responses, async |put| ctx.put(put).await).await
        }
        ("etcdserverpb.KV", "DeleteRange") => {
            ctx.delete(&requests.single_message().await?, responses).await
        }
        ("etcdserverpb.KV", "Txn") => {
            let txn = requests.single_message().await?;
            if let Some(ticket) = ticket
                && only_reads(&txn)
            {
                ticket.kind = RequestKind::TxnRead;
            }
            ctx.transact(txn, responses).await
        }
        // Boxed, because every call would otherwise be as large as the largest one, and is copied
        // several times.
        _ => Box::pin(dispatch_others(ctx, full_name, ticket, requests, responses)).await,
    }
}

/// Checks what a method requires regardless of its request.
async fn authorize_method(ctx: &ServerContext, service: &str, method: &str) -> Result<(), Status> {
    let requirement = method_requirement(service, method, ctx.session.lacks_certificate());
    let Some(requirement) = requirement else { return Ok(()) };
    let action = format!("call {method}");
    let attempt = Attempt::new(&action, requirement);
    ctx.session.authorize(attempt).await.map_err(|error| match error {
        // Clients log in again when they see this error.
        NodeError::Auth(AuthError::InvalidToken) => error.into(),
        // For these methods, etcd passes on its internal errors.
        NodeError::Auth(error) if service == "etcdserverpb.Maintenance" && method != "Alarm" => {
            let status = Status::from(error);
            let text = status.text.replace("etcdserver: ", "auth: ").into();
            Status { code: Code::Unknown, text, ..status }
        }
        error => error.into(),
    })?;
    Ok(())
}

/// Checks what a method requires of its caller, and runs it.
async fn dispatch_others(
    ctx: &ServerContext,
    full_name: &str,
    ticket: &mut Option<Ticket<'_>>,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    let (service, method) = full_name.split_once('/').unwrap_or_default();
    authorize_method(ctx, service, method).await?;

    // Passes the request to a method of the context, by way of `unary` or `unary_uncancellable`.
    macro_rules! call {
        ($run:ident, $method:ident) => {
            $run(requests, responses, async |request| ctx.$method(&request).await).await
        };
    }

    match (service, method) {
        ("etcdserverpb.KV", "Compact") => call!(unary, compact),
        ("etcdserverpb.Watch", "Watch") => watch::watch(ctx, requests, responses).await,
        ("etcdserverpb.Lease", "LeaseGrant") => call!(unary, grant),
        ("etcdserverpb.Lease", "LeaseRevoke") => call!(unary, revoke),
        ("etcdserverpb.Lease", "LeaseKeepAlive") => {
            lease::keep_alive(ctx, requests, responses).await
        }
        ("etcdserverpb.Lease", "LeaseTimeToLive") => {
            ctx.time_to_live(&requests.single_message().await?, responses).await
        }
        ("etcdserverpb.Lease", "LeaseLeases") => {
            ctx.leases(&requests.single_message().await?, responses).await
        }
        ("v3lockpb.Lock", "Lock") => call!(unary, lock),
        ("v3lockpb.Lock", "Unlock") => call!(unary, unlock),
        ("v3electionpb.Election", "Campaign") => call!(unary, campaign),
        ("v3electionpb.Election", "Proclaim") => call!(unary, proclaim),
        ("v3electionpb.Election", "Leader") => call!(unary, leader),
        ("v3electionpb.Election", "Observe") => {
            ctx.authorized_observe(requests.single_message().await?, ticket, responses).await
        }
        ("v3electionpb.Election", "Resign") => call!(unary, resign),
        ("etcdserverpb.Cluster", "MemberList") => call!(unary, list_members),
        ("etcdserverpb.Cluster", "MemberAdd") => call!(unary_uncancellable, add_member),
        ("etcdserverpb.Cluster", "MemberUpdate") => call!(unary_uncancellable, update_member),
        ("etcdserverpb.Cluster", "MemberRemove") => call!(unary_uncancellable, remove_member),
        ("etcdserverpb.Cluster", "MemberPromote") => call!(unary_uncancellable, promote_member),
        ("etcdserverpb.Maintenance", "Status") => call!(unary, status),
        ("etcdserverpb.Maintenance", "Alarm") => call!(unary, alarm),
        ("etcdserverpb.Maintenance", "Defragment") => call!(unary, defragment),
        ("etcdserverpb.Maintenance", "Hash") => call!(unary, hash),
        ("etcdserverpb.Maintenance", "HashKV") => call!(unary, hash_kv),
        ("etcdserverpb.Maintenance", "MoveLeader") => call!(unary_uncancellable, move_leader),
        ("etcdserverpb.Maintenance", "Snapshot") => ctx.authorized_snapshot(responses).await,
        ("etcdserverpb.Maintenance", "Downgrade") => Err(Status::unsupported(
            "there is no etcd 3.4 format to downgrade to; restart the servers with their earlier \
             version, one at a time",
        )),
        ("etcdserverpb.Auth", _) => ctx.auth(method, requests, responses).await,
        ("grpc.health.v1.Health", "Check") => {
            unary(requests, responses, async |health| ctx.serving_status(&health)).await
        }
        ("grpc.health.v1.Health", "Watch") => {
            ctx.watch_serving_status(&requests.single_message().await?, responses).await
        }
        _ => Err(Status::new(
            Code::Unimplemented,
            format!("unknown method {method} for service {service}"),
        )),
    }
}

impl ServerContext {
    async fn authorized_snapshot(&self, responses: &mut impl ResponseStream) -> Result<(), Status> {
        let action = "back up the store";
        let attempt = Attempt::new(action, Requirement::Root);
        let caller = self.authorize(attempt).await?;
        audit::record_start(&self.session.client, &caller, action);
        self.session.while_authorized(attempt, self.stream_snapshot(responses)).await
    }

    /// Like a watch, the call is counted as soon as it has started.
    async fn authorized_observe(
        &self,
        LeaderRequest { name }: LeaderRequest,
        ticket: &mut Option<Ticket<'_>>,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let keys = queue_keys(&name);
        let observe = async {
            if let Some(ticket) = ticket.take() {
                ticket.finish(RequestOutcome::Done);
            }
            self.observe(name, responses).await
        };
        self.session.while_authorized(Requirement::Keys(Access::Read, &keys), observe).await
    }
}

/// The paths of the JSON gateway after `/v3`, and their methods.
const ROUTES: &[(&str, &str)] = &[
    ("kv/range", "etcdserverpb.KV/Range"),
    ("kv/put", "etcdserverpb.KV/Put"),
    ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "etcdserverpb.KV/Txn"),
    ("kv/compaction", "etcdserverpb.KV/Compact"),
    ("watch", "etcdserverpb.Watch/Watch"),
    ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("lock/lock", "v3lockpb.Lock/Lock"),
    ("lock/unlock", "v3lockpb.Lock/Unlock"),
    ("election/campaign", "v3electionpb.Election/Campaign"),
    ("election/proclaim", "v3electionpb.Election/Proclaim"),
    ("election/leader", "v3electionpb.Election/Leader"),
    ("election/observe", "v3electionpb.Election/Observe"),
    ("election/resign", "v3electionpb.Election/Resign"),
    ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
    // In etcd 3.4 this path was `HashKV`, whose response includes that of `Hash`.
    ("maintenance/hash", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
    ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
    ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "etcdserverpb.Auth/AuthStatus"),
    ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
];

/// Returns the method for a path of the JSON gateway.
pub(crate) fn method_for_path(path: &str) -> Option<&'static str> {
    let path = path.strip_prefix("/v3beta/").or_else(|| path.strip_prefix("/v3/"))?;
    ROUTES.iter().find(|(route, _)| *route == path).map(|(_, method)| *method)
}

/// Returns the kind of a method, as named in metrics.
fn method_kind(method: &str) -> &'static str {
    match method.rsplit('/').next() {
        Some("Watch" | "LeaseKeepAlive") => "bidi_stream",
        Some("Observe" | "Snapshot") => "server_stream",
        _ => "unary",
    }
}

/// Whether a method returns a stream of responses.
pub(crate) fn is_streaming(method: &str) -> bool {
    method_kind(method) != "unary"
}

/// Returns the metrics of each known method. Callers cannot create further ones.
pub(crate) fn metrics(metrics: &EtcdMetrics) -> BTreeMap<&'static str, MethodMetrics> {
    let to_entry = |(_, method): &(&str, &'static str)| {
        let (service, name) = method.split_once('/').unwrap_or_default();
        (*method, metrics.method(service, name, method_kind(method)))
    };
    ROUTES.iter().map(to_entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_header_accepts_up_to_eight_digits_and_a_unit() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..5_000 {
            let mut text: String = (0..rng.usize(0..11))
                .filter_map(|_| rng.choice(*b"0001234567899+ S").map(char::from))
                .collect();
            let (unit, nanoseconds) =
                [('H', 3_600_000_000_000), ('m', 1_000_000), ('n', 1), ('s', 0)][rng.usize(0..4)];
            let is_valid = nanoseconds > 0
                && text.len() <= 8
                && text.bytes().all(|byte| byte.is_ascii_digit());
            let expected =
                text.parse::<u128>().ok().filter(|_| is_valid).map(|count| count * nanoseconds);
            text.push(unit);
            let headers = HeaderMap::from_iter([(
                HeaderName::from_static("grpc-timeout"),
                text.parse().expect("ASCII"),
            )]);
            assert_eq!(
                parse_timeout(&headers).ok().flatten().map(|timeout| timeout.as_nanos()),
                expected,
                "{text}"
            );
        }
    }
}
