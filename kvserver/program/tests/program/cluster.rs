//! Runs real servers: a single server, and the three that `kvserver dev` starts.

use crate::{kvserver, output, wait_for};
use kv_cluster::certificates::{Holder, make};
use kv_cluster::{Cluster, Files, Options, Tls};
use kvclient::Patience;
use labrpc::process::{Process, free_addresses, http};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;
use tempfile::NamedTempFile;
use tokio::task::LocalSet;

/// A running program and its output. The program is terminated at the end of the test.
pub(crate) struct Program {
    process: Process,
    says: NamedTempFile,
}

impl Program {
    pub(crate) fn start(command: &mut Command) -> Program {
        let says = NamedTempFile::new().expect("a temporary file");
        let process = Process::start(command, says.reopen().expect("the file exists"));
        Program { process: process.expect("the program starts"), says }
    }

    /// Returns the complete lines of output.
    pub(crate) fn output_lines(&self) -> Vec<String> {
        let said = fs::read_to_string(&self.says).expect("the output is text");
        said.split_inclusive('\n').filter_map(|line| Some(line.strip_suffix('\n')?.to_owned())).collect()
    }

    /// Waits for a line that contains this text.
    pub(crate) fn wait_for_line(&self, what: &str) -> String {
        let find = || self.output_lines().into_iter().find(|line| line.contains(what));
        wait_for(&format!("{what} in {:?}", self.output_lines()), find)
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.process.id(), signal);
    }

    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("the program to exit", || self.process.exit_status())
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.output_lines().join("\n"));
        }
    }
}

fn send_signal(process: u32, signal: Signal) {
    kill(Pid::from_raw(process.try_into().expect("the process ID is valid")), signal)
        .expect("the process exists");
}

/// Returns the number after `before` in a line.
fn number_after(line: &str, before: &str) -> u32 {
    let (_, rest) = line.split_once(before).unwrap_or_else(|| panic!("no `{before}` in {line}"));
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("no number after `{before}` in {line}"))
}

pub(crate) fn port(line: &str) -> u16 {
    u16::try_from(number_after(line, "http://127.0.0.1:")).expect("a port")
}

#[test]
fn single_server_persists_its_data() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let start = || {
        let mut command =
            kvserver(&["run", "--cluster-nodes", "s1=127.0.0.1:0", "--api-listen", "127.0.0.1:0"]);
        Program::start(command.current_dir(&folder))
    };
    let mut server = start();
    let at = port(&server.wait_for_line("s1 is listening on"));
    let written = || http(at, "PUT", "/kv/greeting", "hello").filter(|(status, _)| *status == 200);
    wait_for("a leader", written);
    server.signal(Signal::SIGTERM);
    assert_eq!(server.wait_for_exit().code(), Some(0), "{:?}", server.output_lines());
    let server = start();
    let at = port(&server.wait_for_line("s1 is listening on"));
    let read =
        wait_for("a leader", || http(at, "GET", "/kv/greeting?raw", "").filter(|(status, _)| *status != 503));
    assert_eq!(read, (200, "hello".to_owned()));
}

#[test]
fn servers_require_a_client_certificate() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let holder = |name: &str, server| Holder { name: name.to_owned(), server, hosts: Vec::new() };
    make(folder.path(), &[holder("s1", true), holder("kv", false)], 2026).expect("certificates");
    // Use a fixed address, because `health` needs it too.
    let free = free_addresses(2).expect("two ports");
    let (at, at_http) = (free[0].to_string(), free[1].to_string());
    let nodes = format!("s1={at}");
    let options = ["--cluster-nodes", &nodes, "--api-listen", &at_http, "--security-authority", "ca.pem"];
    let own = ["--security-certificate", "s1.pem", "--security-key", "s1-key.pem"];
    let command = |name| {
        let mut command = kvserver(&[name]);
        command.args(options).args(own).current_dir(&folder);
        command
    };
    let server = Program::start(&mut command("run"));
    assert!(server.wait_for_line("s1 is listening on").contains(&format!("https://{at_http}")));
    wait_for("the server to become ready", || {
        output(command("health").arg("--ready")).0.filter(|code| *code == 0)
    });
    let plain = http(free[1].port(), "GET", "/livez", "")
        .expect("a server with TLS explains the error to plain HTTP clients");
    assert!(plain.0 == 400 && plain.1.contains("https://"), "{plain:?}");

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let file = |name: &str| folder.path().join(name);
    let files = Files { authority: file("ca.pem"), certificate: file("kv.pem"), key: file("kv-key.pem") };
    let status = |tls| {
        let cluster = Cluster::new(vec![at.clone()], Options { tls, ..Options::default() });
        LocalSet::new().block_on(&runtime, cluster.members()).is_ok()
    };
    assert!(status(Some(Tls::open(files).expect("the certificate files match"))));
    assert!(!status(None));
}

/// Starts `kvserver dev` on free ports.
fn start_dev(folder: &Path) -> Program {
    // `dev` searches for nine free ports, starting at `first`. These 20 ports are reserved for this test.
    let first = free_addresses(20).expect("ports")[0].port().to_string();
    let ports = ["--http", &first, "--peers", &first, "--etcd", &first];
    Program::start(kvserver(&["dev"]).args(ports).current_dir(folder))
}

#[test]
fn writes_are_applied_once_while_the_leader_is_killed() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut dev = start_dev(folder.path());
    dev.wait_for_line("Ready. Try:");
    let introduced: Vec<String> = (1..=3).map(|n| dev.wait_for_line(&format!("  s{n}  http://"))).collect();
    let ports: Vec<u16> = introduced.iter().map(|line| port(line)).collect();
    let (_, leader) = http(ports[0], "GET", "/cluster/leader", "").expect("the server responds");
    let leader = number_after(&leader, "\"leader\":\"s") as usize;
    let victim = number_after(&introduced[leader - 1], "process ");

    let addresses = fs::read_to_string(folder.path().join("kv-data/servers")).expect("`dev` writes the file");
    let addresses = addresses.lines().map(str::to_owned).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    LocalSet::new().block_on(&runtime, async {
        let cluster = Cluster::new(addresses, Options::default());
        let patience = Patience { attempt: Duration::from_secs(1), ..Patience::default() };
        let mut client = cluster.client(patience).await.expect("the servers respond");
        for n in 0..40 {
            if n == 10 {
                send_signal(victim, Signal::SIGKILL);
            }
            client.append("log", &format!("{n},")).await.expect("two servers keep a quorum");
        }
        let expected: String = (0..40).map(|n| format!("{n},")).collect();
        assert_eq!(client.get("log").await.as_deref(), Ok(&*expected));
    });

    // The message explains how to restart the server; check that those instructions work.
    let told = dev.wait_for_line(&format!("s{leader} exited"));
    let again = told.split_once("kvserver run ").expect("the message contains a command").1;
    let again: Vec<&str> = std::iter::once("run").chain(again.split(' ')).collect();
    let mut again = Program::start(kvserver(&again).current_dir(&folder));
    let ready = || http(ports[leader - 1], "GET", "/readyz", "").filter(|(status, _)| *status == 200);
    wait_for("the killed server to return", ready);
    again.signal(Signal::SIGTERM);
    assert_eq!(again.wait_for_exit().code(), Some(0), "{:?}", again.output_lines());

    dev.signal(Signal::SIGINT);
    assert_eq!(dev.wait_for_exit().code(), Some(0), "{:?}", dev.output_lines());
    assert!(ports.iter().all(|port| http(*port, "GET", "/livez", "").is_none()));
}

#[test]
fn no_server_outlives_the_terminal() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut dev = start_dev(folder.path());
    let ports: Vec<u16> = (1..=3).map(|n| port(&dev.wait_for_line(&format!("  s{n}  http://")))).collect();
    dev.wait_for_line("Ready. Try:");
    // A second instance must not change the files that the first one wrote for `kv`.
    let (code, said, error) = output(kvserver(&["dev"]).current_dir(&folder));
    assert_eq!((code, said.as_str()), (Some(1), ""));
    assert_eq!(
        error,
        "error: another `kvserver dev` is running in kv-data. Stop it, or choose another directory with \
         --data\n"
    );
    dev.signal(Signal::SIGKILL);
    dev.wait_for_exit();
    wait_for("all servers to exit", || {
        ports.iter().all(|port| http(*port, "GET", "/livez", "").is_none()).then_some(())
    });
}

#[test]
fn a_planned_stop_answers_every_http_write_that_takes_effect() {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    let folder = tempfile::tempdir().expect("a temporary directory");
    let start = || {
        let mut command =
            kvserver(&["run", "--cluster-nodes", "s1=127.0.0.1:0", "--api-listen", "127.0.0.1:0"]);
        let server = Program::start(command.current_dir(&folder));
        let at = port(&server.wait_for_line("s1 is listening on"));
        wait_for("a leader", || http(at, "GET", "/readyz", "").filter(|(status, _)| *status == 200));
        (server, at)
    };
    let ((mut server, at), acknowledged) = (start(), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while let Some((200, _)) = http(at, "POST", "/kv/count", r#"{"append":"x"}"#) {
                    acknowledged.fetch_add(1, Relaxed);
                }
            });
        }
        wait_for("some writes", || (acknowledged.load(Relaxed) > 100).then_some(()));
        server.signal(Signal::SIGTERM);
    });
    assert_eq!(server.wait_for_exit().code(), Some(0));
    // An existing directory that others can read still opens.
    let shared = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    fs::set_permissions(folder.path().join("kv-data/s1"), shared).expect("the directory exists");
    let (server, at) = start();
    server.wait_for_line("Run `chmod 700 ");
    assert_eq!(
        http(at, "GET", "/kv/count?raw", "").map(|(_, value)| value.len()),
        Some(acknowledged.into_inner())
    );
}
