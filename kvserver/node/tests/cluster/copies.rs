//! Copied, cloned or restored data directories must never displace the running original or lose an acknowledged write.

use crate::basics::copy;
use crate::three::Three;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_node::{Node, Settings, adopt, recover};
use kvclient::protocol::Server;
use labrpc::process::free_addresses;
use std::fs;
use std::path::Path;

/// Makes a copy look like a block-level clone, in which the inodes are unchanged.
pub(crate) fn disguise_as_clone(folder: &Path) {
    let text = fs::read_to_string(folder.join("origin")).expect("the file exists");
    let rest = text.lines().filter(|line| !line.starts_with("file ")).map(|line| format!("{line}\n"));
    fs::write(folder.join("origin"), rest.collect::<String>()).expect("the file can be written");
}

impl Three {
    /// Returns the settings for a copy of a server's data directory, with a different address.
    fn copy_data_dir(&self, server: u8) -> Settings {
        let mut settings = self.settings(server);
        settings.listen = free_addresses(1).expect("a port is free")[0].to_string();
        let copied = self.folder.path().join(format!("{server} at {}", settings.listen));
        copy(&settings.data, &copied);
        settings.data = copied;
        settings.members.insert(Server(server), settings.listen.clone());
        settings
    }
}

fn start_error(settings: &Settings) -> String {
    Node::start(settings.clone()).err().expect("the server refuses the directory").to_string()
}

#[test]
fn a_copied_directory_runs_only_after_recover_or_adopt() {
    let mut three = Three::start();
    three.put("k");
    let running = three.copy_data_dir(2);
    assert!(start_error(&running).contains("is a copy"), "{}", start_error(&running));
    // The copy may lack writes that were acknowledged later.
    let why = adopt(&running).expect_err("the directory was copied while the server was running").to_string();
    assert!(why.contains("--cluster-replace s2"), "{why}");
    recover(&running).expect("no server is running there");
    let alone = Node::start(running).expect("the copy is now a separate cluster");
    drop(alone);
    three.stop(2);
    assert!(
        adopt(&three.settings(2))
            .expect_err("the directory is the original")
            .to_string()
            .contains("is not a copy")
    );
    let stopped = three.copy_data_dir(2);
    let origin = stopped.data.join("origin");
    let text = fs::read_to_string(&origin).expect("the file exists");
    // As if an earlier version, which does not update this file, had run since then.
    fs::write(&origin, text.replace("stopped 1", "stopped 0")).expect("the file can be written");
    assert!(
        adopt(&stopped)
            .expect_err("the copy may be incomplete")
            .to_string()
            .contains("was copied while s2 was running")
    );
    fs::write(&origin, text).expect("the file can be written");
    assert!(start_error(&stopped).contains("kvserver adopt"));
    adopt(&stopped).expect("the copy is complete");
    three.nodes.insert(Server(2), Node::start(stopped.clone()).expect("the copy may replace the original"));
    assert_eq!(three.read(2, "k", Consistency::Strong).as_deref(), Ok("x"));
    three.stop(2);
    three.nodes.insert(Server(2), Node::start(stopped).expect("the directory no longer counts as a copy"));
}

#[test]
fn a_clone_is_refused_while_the_original_is_running() {
    let mut three = Three::start();
    three.put("k");
    let settings = three.copy_data_dir(2);
    disguise_as_clone(&settings.data);
    let original = three.nodes.remove(&Server(2)).expect("the server is running");
    three.nodes.insert(Server(2), Node::start(settings).expect("the directory looks like the original"));
    three.wait_for_problem(2, "another instance of s2 is running at");
    let strong = || three.read(2, "k", Consistency::Strong);
    assert_eq!(strong(), Err(NodeError::NoLeader));
    let clone = three.nodes.insert(Server(2), original);
    // The others still accept the original: it forms a majority with the first server, so writes succeed.
    three.stop(3);
    three.put("l");
    three.restart(3, |_| {});
    three.stop(1);
    three.put("m");
    drop(clone);
}

#[test]
fn servers_without_fsync_do_not_report_durable_entries() {
    for fsync in [false, true] {
        let mut three = Three::start_new_with(|_, settings| settings.fsync = fsync);
        three.put("k");
        (1..=3).for_each(|server| three.stop(server));
        let text = fs::read_to_string(three.settings(3).data.join("disks")).expect("the file exists");
        let promised = text.lines().any(|line| !line.ends_with(" 0"));
        assert_eq!(promised, fsync, "{text}");
    }
}

#[test]
fn peers_detect_a_disk_rollback() {
    let mut three = Three::start();
    three.put("k");
    let older = three.copy_data_dir(2);
    disguise_as_clone(&older.data);
    (0..10).for_each(|_| three.put("l"));
    three.stop(2);
    let data = three.settings(2).data;
    fs::remove_dir_all(&data).expect("the directory can be deleted");
    fs::rename(&older.data, &data).expect("the older copy can be restored");
    three.restart(2, |_| {});
    three.wait_for_problem(
        2,
        "s2 may have lost votes and entries that it had acknowledged: its log ends at entry",
    );
    // It stays excluded even if the servers that rejected it are down.
    three.stop(2);
    three.stop(1);
    three.restart(2, |_| {});
    three.wait_for_problem(2, "its log ends at entry");
    three.restart(1, |_| {});
    three.put("m");
}
