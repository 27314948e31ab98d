//! Every kind of request in every protocol, as shell commands.
//!
//! All keys of a full store start with `k/`, and lease 1 exists. `http PATH [OPTION…]` and
//! `gateway PATH JSON` run curl. `$RANGES` and `$ETCD_RANGES` are a hundred reads of all keys.

/// What a full store does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    Answer,
    /// It is refused because of the quota.
    Full,
    /// Its result grows with the store, so it is answered, or refused because of its size or of
    /// similar requests in progress.
    Bounded,
}
use Expected::{Answer, Bounded, Full};

/// The requests that leave a full store as it is.
#[rustfmt::skip]
pub(super) const REQUESTS: &[(Expected, &str)] = &[
    (Answer, "kv get kept"),
    (Answer, "stream kv get --prefix k/"),
    (Answer, "stream kv --consistency stale list"),
    (Answer, "stream kv export /dev/null"),
    (Bounded, "kv backup /dev/null"),
    (Answer, "kv snapshot"),
    (Full, "kv status"),
    (Answer, "kv lease list"),
    (Answer, "kv service list"),
    (Answer, "kv delete missing"),
    (Answer, "stream kv watch k/ --prefix --rev $REVISION"),
    (Bounded, r#"kv txn "{\"then\":[$RANGES]}""#),
    (Bounded, r#"kv txn "{\"then\":[{\"delete\":{\"key\":\"missing\"}},$RANGES]}""#),
    (Full, "kv put new 1"),
    (Full, "kv append kept 1"),
    (Full, "kv cas kept 1 2"),
    (Full, "kv lease grant 60"),
    (Full, "kv lock name true"),
    (Full, r#"echo '{"new":"1"}' | command kv --timeout 1s import -"#),

    (Answer, "http /kv/kept"),
    (Answer, "http '/kv?limit=4000000000'"),
    (Answer, "stream http /export"),
    (Answer, "http /leases"),
    (Answer, "http /leases/1 -X POST"),
    (Answer, "http /services"),
    (Answer, "http /metrics"),
    (Answer, r#"stream http "/watch?prefix=k/&revision=$REVISION""#),
    (Bounded, "http '/pairs?limit=4000000000'"),
    (Bounded, "http '/pairs?limit=200000'"),
    (Bounded, r#"http /txn -d '{"then":[{"get":{"prefix":"k/"}}]}'"#),
    (Bounded, r#"http /txn -d '{"then":[{"delete":{"key":"missing"}},{"get":{"prefix":"k/"}}]}'"#),
    (Full, "http /kv/new -d 1"),
    (Full, r#"http /leases -d '{"seconds":60}'"#),
    // There are more clients than concurrent imports. curl retries status 503, but not 507.
    (Full, r#"http /import --retry 5 -d '{"new":"1"}'"#),

    (Answer, "etcdctl get kept"),
    (Answer, "etcdctl get --prefix k/ --count-only --write-out fields"),
    (Answer, "etcdctl lease list"),
    (Answer, "etcdctl lease keep-alive --once 1"),
    (Answer, "etcdctl endpoint status"),
    (Answer, "etcdctl alarm list"),
    (Answer, "etcdctl defrag"),
    (Answer, "stream etcdctl watch --prefix k/ --prev-kv --rev $REVISION"),
    (Bounded, "etcdctl get --prefix k/"),
    (Bounded, "etcdctl get --prefix k/ --limit 200000 --consistency s"),
    (Bounded, "etcdctl get --prefix k/ --sort-by MODIFY --keys-only"),
    (Bounded, "etcdctl get --prefix k/ --sort-by VALUE --keys-only --limit 100000"),
    (Bounded, "etcdctl lease timetolive --keys 1"),
    (Bounded, "etcdctl endpoint hashkv"),
    (Bounded, "etcdctl snapshot save $$.db && rm $$.db"),
    (Full, "etcdctl put new 1"),
    (Full, "etcdctl lease grant 60"),

    (Bounded, r#"gateway kv/range '{"key":"ay8=","range_end":"azA="}'"#),
    (Bounded, r#"stream gateway kv/txn "{\"success\":[$ETCD_RANGES]}""#),
    (Bounded, r#"gateway lease/timetolive '{"ID":1,"keys":true}'"#),
    (Answer, "gateway lease/leases {}"),
    (Full, r#"gateway kv/put '{"key":"bmV3","value":"MQ=="}'"#),
];

/// Transactions that write while the store still has space.
#[rustfmt::skip]
pub(super) const TRANSACTIONS: &[&str] = &[
    r#"kv txn "{\"then\":[{\"put\":{\"key\":\"a\",\"value\":\"1\"}},$RANGES]}""#,
    r#"stream gateway kv/txn "{\"success\":[{\"request_put\":{\"key\":\"YQ==\"}},$ETCD_RANGES]}""#,
];

/// Deletions that return the previous values.
pub(super) const DELETIONS: &[&str] = &[
    r#"http /txn -d '{"then":[{"delete":{"prefix":"k/1","previous":true}}]}'"#,
    "etcdctl del --prefix k/2 --prev-kv",
];

/// Watches of the revision that has deleted the keys.
pub(super) const WATCHES: &[&str] = &[
    "stream kv watch k/ --prefix --rev $REVISION",
    r#"stream http "/watch?prefix=k/&revision=$REVISION""#,
    "stream etcdctl watch --prefix k/ --prev-kv --rev $REVISION",
];

/// The functions that the commands use.
pub(super) const FUNCTIONS: &str = r#"
    set -o pipefail
    http() { curl --silent --show-error --fail-with-body "http://$HTTP$1" "${@:2}"; }
    gateway() { curl --silent --show-error --fail-with-body "http://$ETCDCTL_ENDPOINTS/v3/$1" -d "$2"; }
    export -f http gateway
    # Runs a watch, or a command that reads page after page or gigabytes, for a few seconds.
    stream() { timeout 3 bash -c '"$@"' - "$@" || [ $? = 124 ]; }
    kv() { command kv --timeout 40s "$@"; }
    etcdctl() { command etcdctl --command-timeout 40s "$@"; }
    RANGES=$(printf ',{"get":{"prefix":"k/"}}%.0s' {1..100} | cut -c 2-)
    ETCD_RANGES=$(printf ',{"request_range":{"key":"ay8=","range_end":"azA="}}%.0s' {1..100} | cut -c 2-)
"#;
