//! Servers that manage their own certificates, and join with tokens.

use crate::support::{kvserver, output};
use kv_cluster::auth::{AuthRequest, Credentials};
use kv_cluster::protocol::NodeError;
use kv_cluster::tls::rotation::{RotationRequest, Step};
use kv_cluster::{Cluster, Files, NodeClient, Options, Tls};
use kv_fixture::{Program, block_on, wait_for};
use kv_store::auth::{AuthChange, Secret};
use kvclient::Patience;
use labrpc::context;
use nix::sys::signal::Signal;
use raftlab_types::Server;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use tarpc::client::RpcError;

/// A machine with its own directory and address. Its server gets its ID when it joins.
struct Machine {
    cluster: kv_fixture::Cluster,
}

impl Machine {
    fn new() -> Machine {
        Machine { cluster: kv_fixture::Cluster::new(1) }
    }

    fn command(&self, options: &[&str]) -> std::process::Command {
        let mut command = kvserver(&[
            "run",
            "--api-listen=off",
            &format!("--cluster-address={}", self.cluster.address(1)),
        ]);
        command.args(options).current_dir(self.cluster.folder());
        command
    }

    fn start(&self, options: &[&str]) -> Program {
        let program = Program::start(&mut self.command(options));
        program.wait_for_line("is listening on");
        program
    }

    #[track_caller]
    fn assert_data_is_missed(&self, options: &[&str]) {
        let (code, _, error) = output(self.command(options).arg("--until-stdin-closes"));
        assert!(code == Some(1) && error.contains("its log is missing"), "{code:?}: {error}");
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.folder().join("kv-data/tls").join(name)
    }

    /// Copies root's files to where the server does not replace them.
    fn copy_root_files(&self) -> Files {
        let [authority, certificate, key] = ["ca.pem", "root.pem", "root-key.pem"].map(|name| {
            fs::copy(self.file(name), self.cluster.folder().join(name)).expect("the file exists");
            self.cluster.folder().join(name)
        });
        Files { authority, certificate, key }
    }

    /// Connects as root with the certificate, or without a certificate.
    fn connect(&self, has_certificate: bool, credentials: Option<Credentials>) -> Cluster {
        let file = |name| self.file(name);
        let [certificate, key] = ["root.pem", "root-key.pem"]
            .map(|name| if has_certificate { file(name) } else { PathBuf::new() });
        let tls = Tls::open(Files { authority: file("ca.pem"), certificate, key })
            .expect("the files are valid");
        Cluster::new(
            vec![self.cluster.address(1).to_string()],
            Options { tls: Some(tls), credentials, ..Options::default() },
        )
    }

    fn request<T>(
        &self,
        call: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> T {
        let send = || block_on(async { self.connect(true, None).request(&call).await });
        wait_for("a server responds", || send().ok()?.ok())
    }

    fn token(&self, seconds: u64) -> String {
        format!(
            "--cluster-token={}",
            self.request(async |node| node.join_token(context(), seconds).await).to_text()
        )
    }

    fn join_option(&self) -> String {
        format!("--cluster-join={}", self.cluster.address(1))
    }
}

#[test]
fn a_token_admits_one_machine() {
    let [first, second, third, late_machine, foreign_machine] = [(); 5].map(|()| Machine::new());
    let first_server = first.start(&["--security-auto"]);
    let _other = foreign_machine.start(&["--security-auto"]);
    let grant = AuthChange::GrantRole { user: "root".to_owned(), role: "root".to_owned() };
    let password = || Secret("secret".to_owned());
    let login_with = |password| Some(Credentials::Password("root".to_owned(), password));
    let is_served =
        |credentials| block_on(async { first.connect(false, credentials).members().await }).is_ok();
    for request in [
        AuthRequest::AddUser("root".to_owned(), Some(password())),
        AuthRequest::Change(grant),
        AuthRequest::Enable,
    ] {
        assert!(
            !is_served(login_with(password())),
            "without authentication, a certificate is required"
        );
        first.request(async |node| node.auth(context(), request.clone()).await);
    }
    assert_eq!(
        [None, login_with(Secret("wrong".to_owned())), login_with(password())].map(is_served),
        [false, false, true]
    );

    let token = first.token(60);
    let second_server = second.start(&[&first.join_option(), &token]);
    second_server.wait_for_line("joined the cluster as a voter");
    for (token, expected) in [
        (token.clone(), "already been used by s2"),
        (first.token(0), "has expired"),
        (foreign_machine.token(60), "from a different cluster"),
        (token[..100].to_owned(), "incomplete or mistyped"),
    ] {
        let (code, _, error) = output(&mut late_machine.command(&[&second.join_option(), &token]));
        assert!(
            code == Some(2) && error.contains(expected) && !error.contains("kvjoin"),
            "{error}"
        );
    }
    // Any server admits further ones, and a restart needs no token.
    let next_token = second.token(60);
    let (code, _, error) =
        output(&mut late_machine.command(&[&second.join_option(), &next_token, "--id=s1"]));
    assert!(code == Some(2) && error.contains("ID s1 has already been used"), "{error}");
    let mut command = third.command(&[&second.join_option(), "--id=s7"]);
    command.env("KVSERVER_CLUSTER_TOKEN", next_token.trim_start_matches("--cluster-token="));
    Program::start(&mut command).wait_for_line("joined the cluster as a voter");
    drop(second_server);
    let _restarted = (second.start(&[&first.join_option(), &token]), third.start(&[]));
    assert_eq!(
        third.request(async |node| node.transfer(context(), Some(Server(7))).await),
        Server(7)
    );
    assert!(!first_server.output_lines().concat().contains("kvjoin"));
}

#[test]
fn the_first_server_creates_its_cluster_only_once() {
    let machine = Machine::new();
    let data = machine.cluster.data(1);
    // A first start that fails after it has created the identity can be repeated.
    let (code, ..) = output(&mut machine.command(&["--security-auto", "--log-folder=/dev/null"]));
    assert!(code != Some(0) && machine.file("identity.yaml").exists());
    machine.start(&[]).stop();

    // First it loses only the log, and then the whole directory.
    for file in data.read_dir().expect("the directory exists").flatten() {
        if !["members", "origin", "places"].iter().any(|name| file.file_name() == *name) {
            fs::remove_file(file.path()).expect("the file exists");
        }
    }
    machine.assert_data_is_missed(&[]);
    for arguments in [&["recover"][..], &["recover", "--yes"]] {
        let (_, _, error) = output(kvserver(arguments).current_dir(machine.cluster.folder()));
        assert!(error.contains("there is nothing to recover"), "{error}");
        machine.assert_data_is_missed(&[]);
    }
    for name in ["origin", "places"] {
        fs::remove_file(data.join(name)).expect("the file exists");
        machine.assert_data_is_missed(&[]);
    }
    fs::remove_dir_all(&data).expect("the directory exists");
    machine.assert_data_is_missed(&[]);
    machine.assert_data_is_missed(&["--security-auto"]);

    fs::remove_dir_all(machine.file("")).expect("the directory exists");
    machine.start(&["--security-auto"]);
}

#[test]
fn another_servers_files_show_that_the_cluster_exists() {
    let [first, second] = [(); 2].map(|()| Machine::new());
    let _first_server = first.start(&[]);
    let mut second_server = second.start(&["--id=s2", &first.join_option()]);
    second_server.wait_for_line("joined the cluster as a voter");
    second_server.stop();

    let assert_refused = |options: &[&str]| {
        let (code, _, error) = output(second.command(options).arg("--until-stdin-closes"));
        assert!(code == Some(1) && error.contains("member-s2"), "{options:?}: {error}");
    };
    assert_refused(&["--id=s1"]);
    fs::remove_dir_all(second.cluster.data(2)).expect("the directory exists");
    assert_refused(&[]);
    assert_refused(&["--security-auto"]);

    // Another cluster may share the directory.
    second.start(&["--id=s4", "--cluster-name=other"]).stop();
}

#[test]
fn recovery_does_not_assume_that_its_data_is_the_latest() {
    let machine = Machine::new();
    let mut server = machine.start(&["--security-auto"]);
    machine.token(60);
    server.stop();
    let (_, text, error) =
        output(kvserver(&["recover", "--yes"]).current_dir(machine.cluster.folder()));
    assert!(text.contains("If it is an old copy"), "{text}{error}");
}

#[cfg(unix)]
#[test]
fn an_unreadable_identity_does_not_disable_tls() {
    let machine = Machine::new();
    machine.start(&["--security-auto"]).stop();
    let folder = machine.cluster.folder().join("kv-data/tls");
    fs::remove_dir_all(&folder).expect("the directory exists");
    std::os::unix::fs::symlink("not-mounted", folder).expect("the link is created");
    let (code, _, error) = output(&mut machine.command(&["--until-stdin-closes"]));
    assert!(code == Some(2) && error.contains("identity.yaml"), "{code:?}: {error}");
}

#[test]
fn a_lost_identity_is_refused_until_it_is_restored() {
    let [first, second] = [(); 2].map(|()| Machine::new());
    let mut first_server = first.start(&["--security-auto"]);
    let mut second_server = second.start(&[&first.join_option(), &first.token(60)]);
    second_server.wait_for_line("joined the cluster as a voter");
    second_server.stop();
    first_server.stop();

    for (machine, id, other) in [(&first, 1, &second), (&second, 2, &first)] {
        let assert_refused = |options: &[&str]| {
            let (_, _, error) = output(machine.command(options).arg("--until-stdin-closes"));
            assert!(error.contains(&format!("identity.yaml with `{{id: s{id},")), "{error}");
        };
        let write_identity = |text: &str| {
            fs::write(machine.file("identity.yaml"), text).expect("the file is written");
        };
        fs::remove_dir_all(machine.file("")).expect("the directory exists");
        assert_refused(&["--security-auto"]);
        assert_refused(&["--security-auto", &other.join_option()]);
        if id != 1 {
            assert_refused(&[]);
        }

        fs::create_dir(machine.file("")).expect("no CA was created");
        for name in ["ca.pem", "ca-key.pem"] {
            fs::copy(other.file(name), machine.file(name)).expect("the file exists");
        }
        assert_refused(&[]);
        for text in ["", "cluster:", "id: s3"] {
            write_identity(text);
            assert_refused(&[]);
        }
        let address = machine.cluster.address(1);
        write_identity(&format!("{{id: s{id}, cluster: {{name: kv, address: \"{address}\"}}}}"));
    }
    let _servers = [first.start(&[]), second.start(&[])];
    second.token(60);
}

#[test]
fn an_identity_accepts_every_spelling_of_ids_and_hosts() {
    for id in ["--id=kv2-1", "--id=kv-0"] {
        let machine = Machine::new();
        let hosts = "--api-hosts=a.example:8443,b.example.,[::1],0:0::2,[::3]:80";
        machine.start(&["--security-auto", id, hosts]);
        let holders = kv_cluster::certificates::holders(&machine.file("")).expect("certificates");
        assert_eq!(
            holders[1].hosts.join(" "),
            "127.0.0.1 ::1 ::2 ::3 a.example b.example localhost"
        );

        let mut check = kvserver(&["check", "--cluster-nodes=s1=127.0.0.1:1"]);
        assert!(output(check.current_dir(machine.cluster.folder())).1.contains("TLS is off"));
    }
}

#[test]
fn replaced_keys_and_certificates_are_kept() {
    let machine = Machine::new();
    machine.start(&["--security-auto", "--api-hosts=a.example"]).stop();
    let read = |name: &str| fs::read(machine.file(name)).expect(name);
    fs::write(machine.file("root-key.pem"), b"\xff in another format").expect("it is written");
    let names = ["s1.pem", "root.pem", "root-key.pem"];
    let before = names.map(read);

    machine.start(&[]).stop();
    fs::remove_file(machine.file("s1-key.pem")).expect("the file exists");
    let second_certificate = read("s1.pem");
    machine.start(&[]).stop();
    assert_eq!(names.map(|name| read(&format!("{name}.old-1"))), before);
    assert_eq!(read("s1.pem.old-2"), second_certificate);
}

#[test]
fn a_cluster_that_has_grown_from_one_server_is_not_created_again() {
    let [first, second] = [(); 2].map(|()| Machine::new());
    // A server that has always been alone may start over.
    first.start(&[]).stop();
    fs::remove_dir_all(first.cluster.data(1)).expect("the directory exists");
    let first_server = first.start(&[]);
    second.start(&["--id=s2", &first.join_option()]).wait_for_line("joined the cluster");
    drop(first_server);

    for (machine, id) in [(first, 1), (second, 2)] {
        fs::remove_dir_all(machine.cluster.data(id)).expect("the directory exists");
        machine.assert_data_is_missed(&[&format!("--id=s{id}")]);
    }
}

#[test]
fn contradictory_settings_are_refused_before_anything_is_stored() {
    let machine = Machine::new();
    for (options, expected) in [
        (&["--security-auto", "--cluster-join=127.0.0.1:1"], "cluster.token is missing"),
        (&["--security-auto", "--security-key=key.pem"], "cannot be combined"),
        (&["--security-auto", "--cluster-nodes=s1=127.0.0.1:1"], "both set"),
    ] {
        let (code, _, error) = output(&mut machine.command(options));
        assert!(code == Some(2) && error.contains(expected), "{error}");
        assert_eq!(machine.cluster.folder().read_dir().expect("the directory exists").count(), 0);
    }
}

#[test]
fn rotation_under_load_survives_a_crash_without_write_failures() {
    let machines = [(); 3].map(|()| Machine::new());
    let [first, second, third] = &machines;
    let first_server = first.start(&["--security-auto"]);
    let mut others = [second, third].map(|machine| {
        let program = machine.start(&[&first.join_option(), &first.token(60)]);
        program.wait_for_line("joined the cluster as a voter");
        program
    });
    let early_token = first.token(600);
    let old_files = first.copy_root_files();
    let wait_for_step = |request, step| {
        wait_for("the rotation has reached every server", || {
            let status = third.request(async |node| node.rotation(context(), request).await);
            status
                .steps
                .iter()
                .all(|(server, current)| *current >= step || status.down.contains(server))
                .then_some(())
        });
    };
    let is_done = AtomicBool::new(false);
    let write = async {
        let mut client = third
            .connect(true, None)
            .client(Patience::default())
            .await
            .expect("the servers respond");
        let mut count = 0;
        while !is_done.load(Ordering::Relaxed) {
            client.append("count", "x").await.expect("the write succeeds");
            count += 1;
        }
        assert_eq!(client.get("count").await.expect("the read succeeds").len(), count);
    };
    let _restarted = std::thread::scope(|scope| {
        let rotation = scope.spawn(|| {
            let _stop_writing = SetOnDrop(&is_done);
            // The leader dies with the only copy of the new key, or just after it has handed it on.
            first.request(async |node| node.rotation(context(), RotationRequest::Start).await);
            first_server.signal(Signal::SIGKILL);
            wait_for_step(RotationRequest::Start, Step::TrustsBoth);
            let restarted_server = first.start(&[]);
            wait_for_step(RotationRequest::Start, Step::TrustsBoth);
            third.request(async |node| node.rotation(context(), RotationRequest::Finish).await);
            others[0].signal(Signal::SIGKILL);
            wait_for_step(RotationRequest::Finish, Step::Finished);
            others[0] = second.start(&[]);
            second.request(async |node| node.transfer(context(), Some(Server(2))).await);
            // A slow server counts as down, but its files are checked too.
            wait_for("every server has finished", || {
                let status = third
                    .request(async |node| node.rotation(context(), RotationRequest::Finish).await);
                status.steps.values().all(|step| *step == Step::Finished).then_some(())
            });
            restarted_server
        });
        labrpc::real::run(write).expect("a runtime");
        rotation.join().expect("the rotation succeeds")
    });
    for machine in &machines {
        let trusted_cas = fs::read_to_string(machine.file("ca.pem")).expect("the file exists");
        assert_eq!(trusted_cas.matches("BEGIN").count(), 1);
        fs::write(&old_files.authority, trusted_cas).expect("the file is writable");
        let tls = Tls::open(old_files.clone()).ok();
        let options = Options { tls, ..Options::default() };
        let members = async {
            Cluster::new(vec![machine.cluster.address(1).to_string()], options).members().await
        };
        let error = block_on(members).expect_err("the old CA is not trusted");
        assert!(error.to_string().contains("rejected the client certificate"), "{error}");
    }
    others[1].wait_for_line("refused a client: its certificate was not issued by a trusted CA");
    let late_machine = Machine::new();
    assert_eq!(output(&mut late_machine.command(&[&third.join_option(), &early_token])).0, Some(2));
    late_machine
        .start(&[&third.join_option(), &third.token(60)])
        .wait_for_line("joined the cluster as a voter");
}

/// Sets a flag, also during a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn the_logged_command_admits_a_server_and_removes_the_one_that_it_replaces() {
    let cluster = kv_fixture::Cluster::start(1);
    let kv = |arguments: &str| {
        let mut shell = labrpc::process::command("sh");
        shell.args(["-c", &format!("echo secret | \"$0\" {arguments}")]);
        shell.arg(testkit::built_program("kv")).env("KV_PASSWORD", "secret");
        // Nothing listens there, so each command must name its servers.
        let (code, stdout, error) = output(shell.env("KV_SERVERS", cluster.address(3).to_string()));
        assert_eq!(code, Some(0), "{arguments}: {error}");
        stdout
    };
    kv(&format!("--servers {} user add root --role root", cluster.address(1)));
    kv(&format!("--servers {} auth enable", cluster.address(1)));

    let mut command = cluster.command(testkit::built_program("kvserver"), 2);
    command.args(["--api-listen=off", "--cluster-name=test", "--cluster-replace=s1"]);
    let server = Program::start(&mut command);
    let line = server.wait_for_line("waiting for an administrator");
    let advice = line.split('`').find_map(|part| part.strip_prefix("kv ")).expect("a command");
    assert_eq!(kv(advice), "added s2 and removed s1\n");
}
