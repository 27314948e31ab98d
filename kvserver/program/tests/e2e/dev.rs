//! The three servers that `kvserver dev` starts.

use crate::support::{http_ok, kvserver, number_after, output, parse_port};
use kv_cluster::{Cluster, Options};
use kv_fixture::{Program, block_on, wait_for};
use kvclient::Patience;
use labrpc::process::{free_addresses, http};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::path::Path;
use std::time::Duration;

#[test]
fn dev_runs_three_servers_and_leaves_no_orphans() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // `dev` searches for nine free ports, starting at `first`. These 20 ports are reserved for this
    // test.
    let first_port = free_addresses(20).expect("ports")[0].port().to_string();
    let mut command =
        kvserver(&["dev", "--http", &first_port, "--peers", &first_port, "--etcd", &first_port]);
    command.current_dir(&folder).env("KVSERVER_CLUSTER_ADDRESS", "127.0.0.1:1");
    writes_are_applied_once_while_the_leader_is_killed(Program::start(&mut command), folder.path());
    no_server_outlives_the_terminal(Program::start(&mut command), folder.path());
}

fn writes_are_applied_once_while_the_leader_is_killed(mut dev: Program, folder: &Path) {
    dev.wait_for_line("Ready. Try:");
    let banner_lines: Vec<String> =
        (1..=3).map(|n| dev.wait_for_line(&format!("  s{n}  http://"))).collect();
    let ports: Vec<u16> = banner_lines.iter().map(|line| parse_port(line)).collect();
    let leader = wait_for("there is a leader", || http_ok(ports[0], "GET", "/cluster/leader", ""));
    let leader = number_after(&leader, "\"leader\":\"s") as usize;
    let victim = Pid::from_raw(number_after(&banner_lines[leader - 1], "process ").cast_signed());

    let addresses =
        fs::read_to_string(folder.join("kv-data/servers")).expect("`dev` writes the file");
    let addresses = addresses.lines().map(str::to_owned).collect();
    block_on(async {
        let cluster = Cluster::new(addresses, Options::default());
        let patience = Patience { attempt: Duration::from_secs(1), ..Patience::default() };
        let mut client = cluster.client(patience).await.expect("the servers respond");
        for n in 0..40 {
            if n == 10 {
                kill(victim, Signal::SIGKILL).expect("the process exists");
            }
            client.append("log", &format!("{n},")).await.expect("two servers keep a quorum");
        }
        let expected: String = (0..40).map(|n| format!("{n},")).collect();
        assert_eq!(client.get("log").await.as_deref(), Ok(&*expected));
    });

    // The message explains how to restart the server; check that those instructions work.
    let message = dev.wait_for_line(&format!("s{leader} exited"));
    let options = message.split_once("kvserver run ").expect("the message contains a command").1;
    let arguments: Vec<&str> = std::iter::once("run").chain(options.split(' ')).collect();
    let mut restarted_dev = Program::start(kvserver(&arguments).current_dir(folder));
    let check_ready = || http_ok(ports[leader - 1], "GET", "/readyz", "");
    wait_for("the killed server is back", check_ready);
    restarted_dev.stop();

    dev.signal(Signal::SIGINT);
    assert_eq!(dev.wait_for_exit().code(), Some(0), "{:?}", dev.output_lines());
    assert!(ports.iter().all(|port| http(*port, "GET", "/livez", "").is_none()));
}

fn no_server_outlives_the_terminal(mut dev: Program, folder: &Path) {
    let ports: Vec<u16> =
        (1..=3).map(|n| parse_port(&dev.wait_for_line(&format!("  s{n}  http://")))).collect();
    dev.wait_for_line("Ready. Try:");
    // A second instance must not change the files that the first one wrote for `kv`.
    let (code, stdout, error) = output(kvserver(&["dev"]).current_dir(folder));
    assert_eq!((code, stdout.as_str()), (Some(1), ""));
    assert_eq!(
        error,
        "error: another `kvserver dev` is running in kv-data. Stop it, or choose another directory \
         with --data\n"
    );
    dev.signal(Signal::SIGKILL);
    dev.wait_for_exit();
    wait_for("all servers have exited", || {
        ports.iter().all(|port| http(*port, "GET", "/livez", "").is_none()).then_some(())
    });
}
