//! Every request and every background task, on a store that has reached its default quota under a
//! real memory limit. No server ends, nothing is lost, and deleting and compacting brings writes
//! back. `.ci/nightly store-full` prints the table.

mod requests;
mod servers;

use futures::future::join_all;
use kv_fixture::{block_on, etcd};
use kv_node::etcd::messages::{PutRequest, PutResponse};
use kv_store::Command;
use requests::{DELETIONS, Expected, REQUESTS, TRANSACTIONS, WATCHES};
use servers::{Fill, Limit, Servers};
use std::path::PathBuf;

const MEMORY_LIMIT: Limit = Limit::Data(512);
/// Servers with these numbers get the requests, restart, and fall behind.
const ASKED: u8 = 1;
const RESTARTED: u8 = 2;
const LAGGING: u8 = 3;

/// Returns the folder that an environment variable names.
fn programs(variable: &str) -> PathBuf {
    let folder = std::env::var_os(variable);
    folder.unwrap_or_else(|| panic!("{variable} must name a folder with kvserver and kv")).into()
}

/// Makes a server miss a command, and catch up by snapshot while it still has its own data.
fn catch_up_by_snapshot(servers: &mut Servers) {
    servers.cluster.kill(LAGGING);
    servers.wait_for_answer(ASKED, "kv delete missing");
    for server in [ASKED, RESTARTED] {
        servers.wait_for_answer(server, "kv delete missing && kv snapshot");
    }
    servers.start_server(LAGGING);
    servers.cluster.program(LAGGING).wait_for_line("fetching a snapshot");
    assert_eq!(servers.summary(LAGGING), servers.summary(ASKED));
    println!("caught up by snapshot");
}

fn restart(servers: &mut Servers) {
    let summary = servers.summary(RESTARTED);
    servers.start_server(RESTARTED);
    assert_eq!(servers.summary(RESTARTED), summary);
    println!("restarted after kill -9");
}

/// Creates other clusters from a backup and from a server's data, within the same limit.
fn restore_and_recover(servers: &mut Servers) {
    let (_, count) = servers.summary(ASKED);
    servers.wait_for_answer(ASKED, "kv backup full.backup");
    servers.cluster.kill(LAGGING);
    servers.wait_for_answer(ASKED, "mkdir -p copy && cp -a kv-data/s3 copy");
    servers.start_server(LAGGING);

    let options = ["--id=s3", "--cluster-nodes=s3=127.0.0.1:1"];
    for command in [
        ["restore", "full.backup", "--storage-data=restored"],
        ["recover", "--yes", "--storage-data=copy"],
    ] {
        let output = servers.limited(LAGGING, "kvserver").args(command).args(options).output();
        let output = output.expect("kvserver starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success() && text.contains(&format!("{count} keys")), "{text}");
    }
    servers.wait_for_answer(ASKED, "rm -r full.backup restored copy");
    println!("restored and recovered");
}

/// Deletes the keys in the way that suits them, and checks what remains.
fn delete_all(servers: &Servers, fill: Fill) {
    if fill == Fill::OneLease {
        servers.execute(&Command::Revoke(1));
    } else {
        servers.wait_for_answer(ASKED, "kv delete --prefix k/");
    }
    assert!(servers.summary(ASKED).1 <= 2, "only `kept` and `a` remain");
}

fn run_table(fill: Fill) {
    let programs = programs("RAFTLAB_PROGRAMS");
    let mut servers = Servers::start([(); 3].map(|()| programs.clone()), Some(MEMORY_LIMIT));
    let next = servers.fill(fill, 0..fill.commands_per_100_mb());
    for request in TRANSACTIONS {
        servers.send(ASKED, Expected::Bounded, request);
    }
    let capacity = servers.fill(fill, next..usize::MAX);
    let full = servers.summary(ASKED);
    println!("{fill:?}: full with {} keys at revision {}", full.1, full.0);

    for (expected, request) in REQUESTS {
        servers.send(ASKED, *expected, request);
    }
    restart(&mut servers);
    catch_up_by_snapshot(&mut servers);
    restore_and_recover(&mut servers);
    assert_eq!(servers.summary(ASKED), full);

    for request in DELETIONS {
        servers.send(ASKED, Expected::Bounded, request);
    }
    delete_all(&servers, fill);
    for request in WATCHES {
        servers.send(ASKED, Expected::Bounded, request);
    }
    restart(&mut servers);
    catch_up_by_snapshot(&mut servers);

    servers.wait_for_answer(ASKED, "kv compact && kv put kept 2");
    if fill == Fill::OneLease {
        servers.execute(&Command::grant(1, 3_600));
    }
    let refilled = servers.fill(fill, capacity..usize::MAX) - capacity;
    println!("{fill:?}: took {capacity} commands at first, and {refilled} after the repair");
    assert!(refilled >= capacity / 10 * 9);
    restart(&mut servers);
    delete_all(&servers, fill);
    servers.wait_for_answer(ASKED, "kv compact && kv put kept 3");
    servers.assert_equal_hashes();
    servers.finish();
}

#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_tiny_keys() {
    run_table(Fill::TinyKeys);
}

#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_large_values() {
    run_table(Fill::LargeValues);
}

#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_many_versions() {
    run_table(Fill::ManyVersions);
}

#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_one_lease() {
    run_table(Fill::OneLease);
}

/// Every snapshot that a server accepts must fit into its memory.
#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_repeated_snapshots() {
    let programs = programs("RAFTLAB_PROGRAMS");
    // Up to this percentage of the quota, snapshots must be accepted.
    for (limit, accepted) in [
        (MEMORY_LIMIT, 80),
        (Limit::Data(384), 80),
        (Limit::Data(256), 60),
        // A third arena of the allocator just fits, and just does not.
        (Limit::AddressSpace(448), 75),
        (Limit::AddressSpace(416), 45),
    ] {
        println!("{limit:?}");
        let servers = Servers::start([(); 3].map(|()| programs.clone()), Some(limit));
        let capacity = Fill::ManyVersions.commands_per_100_mb() * (limit.bytes() / 3) / 100_000_000;
        let mut next = 0;
        // The peaks are where two snapshots just fit, and where one does.
        for percent in [33, 40, 45, 50, 54, 60, 65, 70, 75, 80, 83, 86, 90, 100] {
            next = servers.fill(Fill::ManyVersions, next..capacity * percent / 100);
            let expected = if percent <= accepted { Expected::Answer } else { Expected::Bounded };
            servers.send(ASKED, expected, "etcdctl snapshot save $$.db && rm $$.db");
        }
        servers.finish();
    }
}

/// Puts 100 kB on each of this many connections at once. Returns how many puts succeeded.
async fn send_burst(servers: &Servers, connections: usize) -> usize {
    let mut clients = Vec::new();
    for _ in 0..connections {
        clients.push(etcd::Client::connect(servers.cluster.etcd_address(ASKED)).await);
    }
    let value = vec![b'x'; 100_000].into();
    let put = PutRequest { key: "burst".into(), value, ..Default::default() };
    let calls =
        clients.iter().map(|client| client.call::<PutResponse>("etcdserverpb.KV/Put", &put));
    join_all(calls).await.iter().flatten().count()
}

#[test]
#[ignore = "requires optimized programs in the directory RAFTLAB_PROGRAMS; .ci/nightly provides them"]
fn limited_with_bursts_on_many_connections() {
    let programs = programs("RAFTLAB_PROGRAMS");
    let servers = Servers::start([(); 3].map(|()| programs.clone()), Some(MEMORY_LIMIT));
    servers.fill(Fill::LargeValues, 0..130);
    assert_eq!(block_on(send_burst(&servers, 300)), 300);

    // This burst exceeds the queue, so some of it may be refused.
    assert!(block_on(send_burst(&servers, 600)) > 0);

    // The HTTP port lets requests wait unread.
    let address = servers.cluster.http_address(ASKED);
    let value = vec![b'x'; 100_000];
    let put = || testkit::http::Request::new("POST", "/kv/burst").body(&value).send(address);
    std::thread::scope(|scope| {
        for _ in 0..600 {
            scope.spawn(|| put().expect("the server responds"));
        }
    });
    servers.assert_equal_hashes();
    servers.finish();
}

#[test]
#[ignore = "requires programs in RAFTLAB_PROGRAMS and RAFTLAB_OLD_PROGRAMS; .ci/nightly provides them"]
fn mixed_versions_without_a_limit_keep_equal_hashes() {
    let (new, old) = (programs("RAFTLAB_PROGRAMS"), programs("RAFTLAB_OLD_PROGRAMS"));
    for fill in [Fill::TinyKeys, Fill::LargeValues, Fill::ManyVersions, Fill::OneLease] {
        let mut servers = Servers::start([new.clone(), old.clone(), old.clone()], None);
        // The released version builds the results of every transaction, so there are few keys yet.
        let next = servers.fill(fill, 0..fill.commands_per_100_mb() / 20);
        for (server, request) in [1, 2].into_iter().cycle().zip(TRANSACTIONS.repeat(2)) {
            servers.send(server, Expected::Bounded, request);
        }
        // This exceeds the history's limit, which both versions must enforce alike.
        servers.fill(fill, next..fill.commands_per_100_mb() / 4 * 9);
        servers.assert_equal_hashes();

        for (server, request) in [1, 2].into_iter().zip(DELETIONS) {
            servers.send(server, Expected::Bounded, request);
        }
        servers.wait_for_answer(1, "kv cluster transfer s1");
        catch_up_by_snapshot(&mut servers);
        servers.assert_equal_hashes();

        delete_all(&servers, fill);
        servers.assert_equal_hashes();
        servers.wait_for_answer(ASKED, "kv compact && kv put kept 2");
        servers.assert_equal_hashes();
        servers.finish();
    }
}
