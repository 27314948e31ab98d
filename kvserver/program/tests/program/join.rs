//! Servers that manage their own certificates, and join with tokens.

use crate::cluster::Program;
use crate::{kvserver, output, wait_for};
use kv_cluster::auth::{AuthRequest, Credentials};
use kv_cluster::protocol::NodeError;
use kv_cluster::{Cluster, Files, NodeClient, Options, Tls};
use kv_store::auth::{AuthChange, Secret};
use labrpc::context;
use labrpc::process::free_addresses;
use raftlab_types::Server;
use std::net::SocketAddr;
use std::path::PathBuf;
use tarpc::client::RpcError;
use tempfile::TempDir;

/// A machine with its own directory and address.
struct Machine {
    folder: TempDir,
    address: SocketAddr,
}

impl Machine {
    fn new() -> Machine {
        Machine {
            folder: tempfile::tempdir().expect("a directory"),
            address: free_addresses(1).expect("a port")[0],
        }
    }

    fn command(&self, options: &[&str]) -> std::process::Command {
        let mut command =
            kvserver(&["run", "--api-listen=off", &format!("--cluster-address={}", self.address)]);
        command.args(options).current_dir(&self.folder);
        command
    }

    fn start(&self, options: &[&str]) -> Program {
        let program = Program::start(&mut self.command(options));
        program.wait_for_line("is listening on");
        program
    }

    /// Connects as root with the certificate, or without a certificate.
    fn connect(&self, has_certificate: bool, credentials: Option<Credentials>) -> Cluster {
        let file = |name| self.folder.path().join("kv-data/tls").join(name);
        let [certificate, key] = ["root.pem", "root-key.pem"]
            .map(|name| if has_certificate { file(name) } else { PathBuf::new() });
        let tls =
            Tls::open(Files { authority: file("ca.pem"), certificate, key }).expect("the files are valid");
        Cluster::new(
            vec![self.address.to_string()],
            Options { tls: Some(tls), credentials, ..Options::default() },
        )
    }

    fn ask<T>(&self, call: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>) -> T {
        let ask =
            || labrpc::real::run(async { self.connect(true, None).request(&call).await }).expect("a runtime");
        wait_for("a response", || ask().ok()?.ok())
    }

    fn token(&self, seconds: u64) -> String {
        format!(
            "--cluster-token={}",
            self.ask(async |node| node.join_token(context(), seconds).await).to_text()
        )
    }

    fn join_option(&self) -> String {
        format!("--cluster-join={}", self.address)
    }
}

#[test]
fn a_token_admits_one_machine() {
    let [first, second, third, late, foreign] = [(); 5].map(|()| Machine::new());
    let (founder, _other) = (first.start(&["--security-auto"]), foreign.start(&["--security-auto"]));
    let grant = AuthChange::GrantRole { user: "root".to_owned(), role: "root".to_owned() };
    let password = || Secret("secret".to_owned());
    let login = |password| Some(Credentials::Password("root".to_owned(), password));
    let is_served = |credentials| {
        labrpc::real::run(async { first.connect(false, credentials).members().await })
            .expect("a runtime")
            .is_ok()
    };
    for request in [
        AuthRequest::AddUser("root".to_owned(), Some(password())),
        AuthRequest::Change(grant),
        AuthRequest::Enable,
    ] {
        assert!(!is_served(login(password())), "without authentication, a certificate is required");
        first.ask(async |node| node.auth(context(), request.clone()).await);
    }
    assert_eq!(
        [None, login(Secret("wrong".to_owned())), login(password())].map(is_served),
        [false, false, true]
    );

    let token = first.token(60);
    let joined = second.start(&[&first.join_option(), &token]);
    joined.wait_for_line("joined the cluster as a voter");
    for (token, why) in [
        (token.clone(), "already been used by s2"),
        (first.token(0), "has expired"),
        (foreign.token(60), "from a different cluster"),
        (token[..100].to_owned(), "incomplete or mistyped"),
    ] {
        let (code, _, error) = output(&mut late.command(&[&second.join_option(), &token]));
        assert!(code == Some(2) && error.contains(why) && !error.contains("kvjoin"), "{error}");
    }
    // Any server admits further ones, and a restart needs no token.
    let next = second.token(60);
    let (code, _, error) = output(&mut late.command(&[&second.join_option(), &next, "--id=s1"]));
    assert!(code == Some(2) && error.contains("ID s1 has already been used"), "{error}");
    let mut command = third.command(&[&second.join_option(), "--id=s7"]);
    command.env("KVSERVER_CLUSTER_TOKEN", next.trim_start_matches("--cluster-token="));
    Program::start(&mut command).wait_for_line("joined the cluster as a voter");
    drop(joined);
    let _restarted = (second.start(&[&first.join_option(), &token]), third.start(&[]));
    assert_eq!(third.ask(async |node| node.transfer(context(), Some(Server(7))).await), Server(7));
    assert!(!founder.output_lines().concat().contains("kvjoin"));
}

#[test]
fn contradictory_settings_are_refused_before_anything_is_stored() {
    let machine = Machine::new();
    for (options, why) in [
        (&["--security-auto", "--cluster-join=127.0.0.1:1"], "cluster.token is missing"),
        (&["--security-auto", "--security-key=key.pem"], "cannot be combined"),
        (&["--security-auto", "--cluster-nodes=s1=127.0.0.1:1"], "both set"),
    ] {
        let (code, _, error) = output(&mut machine.command(options));
        assert!(code == Some(2) && error.contains(why), "{error}");
        assert_eq!(machine.folder.path().read_dir().expect("the directory exists").count(), 0);
    }
}
