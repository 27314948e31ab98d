//! Integration with the deployment environment: certificates, health checks, log files, systemd, containers.

use crate::cluster::{Program, port};
use crate::{kvserver, output, wait_for};
use kv_cluster::certificates::{Holder, make};
use labrpc::process::{free_addresses, http};
use nix::sys::signal::Signal;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Options for a single server on free ports.
const SINGLE_SERVER: [&str; 5] =
    ["run", "--cluster-nodes", "s1=127.0.0.1:0", "--api-listen=127.0.0.1:0", "--health-listen=127.0.0.1:0"];

fn create_certificates(folder: &Path, servers: &[&str]) {
    let holder = |name: &&str| Holder { name: (*name).to_owned(), server: true, hosts: Vec::new() };
    make(folder, &servers.iter().map(holder).collect::<Vec<_>>(), 2026)
        .expect("the certificates are created");
}

#[test]
fn health_checks_need_no_certificate() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    create_certificates(folder.path(), &["s1"]);
    let files = ["--security-authority=ca.pem", "--security-certificate=s1.pem", "--security-key=s1-key.pem"];
    let server = Program::start(kvserver(&SINGLE_SERVER).args(files).current_dir(&folder));
    let line = server.wait_for_line("s1 is listening on");
    let at_health = port(&line);
    let status = |path: &str| http(at_health, "GET", path, "").map(|(status, _)| status);
    wait_for("the server to become ready", || status("/readyz").filter(|status| *status == 200));
    assert_eq!((status("/livez"), status("/health")), (Some(200), Some(200)));
    assert!(http(at_health, "GET", "/metrics", "").expect("the server responds").1.contains("\nkv_keys 0\n"));
    for (method, path) in
        [("PUT", "/kv/greeting"), ("GET", "/kv"), ("GET", "/export"), ("GET", "/cluster/status")]
    {
        let (status, said) = http(at_health, method, path, "hello").expect("the server responds");
        assert!(
            status == 404 && said.contains("Keys are available at the address in `api.listen`"),
            "{path}: {said}"
        );
    }
    // Health checks on this machine need no certificate either.
    let health = format!("--health-listen=127.0.0.1:{at_health}");
    let asked = output(kvserver(&["health", "--ready", &health]).args(files).current_dir(&folder));
    assert_eq!(asked, (Some(0), String::new(), String::new()));
}

/// Returns what s1 has written to the log directory.
fn read_log(folder: &Path) -> Option<String> {
    let files = fs::read_dir(folder.join("log/s1")).ok()?.flatten();
    files.map(|file| fs::read_to_string(file.path()).ok()).collect()
}

#[test]
fn log_directory_keeps_a_limited_number_of_days() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir_all(folder.path().join("log/s1")).expect("a temporary directory");
    for day in 1..=5 {
        fs::write(folder.path().join(format!("log/s1/2020-01-0{day}.log")), "old")
            .expect("the file is written");
    }
    let start = || {
        let mut command = kvserver(&SINGLE_SERVER);
        command.args(["--log-folder=log", "--log-days=2"]).current_dir(&folder);
        Program::start(&mut command)
    };
    let mut server = start();
    let leads = server.wait_for_line(" leads");
    wait_for("the line in the log directory", || read_log(folder.path()).filter(|log| log.contains(&leads)));
    assert_eq!(fs::read_dir(folder.path().join("log/s1")).expect("the directory exists").count(), 3);

    // If the directory is deleted, the next log line recreates it.
    fs::remove_dir_all(folder.path().join("log")).expect("the directory exists");
    let at = port(&server.wait_for_line("s1 is listening on"));
    wait_for("a write", || http(at, "PUT", "/kv/greeting", "hello").filter(|(status, _)| *status == 200));
    assert_eq!(http(at, "POST", "/cluster/snapshot", "").expect("the server responds").0, 200);
    wait_for("a new file", || read_log(folder.path()).filter(|log| log.contains("took a snapshot")));

    // The log directory also records why startup failed: here, the data directory is in use.
    let mut other = start();
    assert_eq!(other.wait_for_exit().code(), Some(1));
    let said = other.wait_for_line("error: s1 cannot start: ");
    let said = said.strip_prefix("error: ").expect("the message starts like this");
    wait_for("the error in the log", || {
        read_log(folder.path()).filter(|log| log.contains(&format!(" ERROR {said}\n")))
    });
    server.signal(Signal::SIGTERM);
    assert_eq!(server.wait_for_exit().code(), Some(0), "{:?}", server.output_lines());
}

#[test]
fn journal_lines_start_with_their_priority() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let said = |is_journal: bool, options: &[&str]| {
        let path = folder.path().join("said");
        let file = File::create(&path).expect("the file is written");
        let data = file.metadata().expect("the file exists");
        let stream = format!("{}:{}", data.dev(), data.ino() + u64::from(!is_journal));
        let mut command = kvserver(&SINGLE_SERVER);
        command.args(options).arg("--until-stdin-closes").current_dir(&folder);
        let ended = command.env("JOURNAL_STREAM", stream).stdin(Stdio::null()).stderr(file).status();
        ended.expect("the program starts");
        fs::read_to_string(path).expect("text")
    };
    let warning = ["--storage-fsync=false"];
    let wrong = ["--raft-heartbeat=1h"];
    assert!(said(true, &warning).starts_with("<4>2"));
    assert!(said(true, &wrong).starts_with("<3>error: "));
    assert!(said(false, &warning).starts_with('2') && said(false, &wrong).starts_with("error: "));
}

#[test]
fn completions_and_manual_pages_cover_every_command() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert_eq!(output(kvserver(&["man", "."]).current_dir(&folder)).0, Some(0));
    let page = fs::read_to_string(folder.path().join("kvserver-run.1")).expect("the manual page exists");
    assert!(page.contains("cluster\\-nodes"), "{page}");
    let (code, script, _) = output(&mut kvserver(&["completion", "bash"]));
    assert!(code == Some(0) && script.contains("--cluster-nodes"), "{script}");
}

#[test]
fn json_log_lines_are_valid() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut command = kvserver(&SINGLE_SERVER);
    let mut server =
        Program::start(command.args(["--log-json=true", "--log-folder=log"]).current_dir(&folder));
    let line = server.wait_for_line("leads");
    let line: serde_json::Value = serde_json::from_str(&line).expect("the line is valid JSON");
    assert_eq!((line["level"].as_str(), line["message"].as_str()), (Some("INFO"), Some("leads")), "{line}");
    server.signal(Signal::SIGTERM);
    server.wait_for_exit();
    let written = read_log(folder.path()).expect("the file exists");
    assert!(written.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()), "{written}");
}

#[test]
fn warns_if_http_is_unreachable_from_outside_a_container() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // Podman and systemd-nspawn set this variable.
    let server = Program::start(kvserver(&SINGLE_SERVER).env("container", "podman").current_dir(&folder));
    let said = server.wait_for_line("cannot be reached from outside this container");
    assert!(said.contains("KVSERVER_API_LISTEN=0.0.0.0:"), "{said}");
}

#[test]
fn server_waits_for_an_unresolvable_host_name() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let free = free_addresses(1).expect("a port")[0];
    let health = format!("--health-listen={free}");
    let late = "s1=kv1.not-yet.invalid:7001";
    for options in [
        ["--cluster-nodes", late, "--api-listen=127.0.0.1:0"],
        ["--cluster-nodes", "s1=127.0.0.1:0", "--api-listen=kv1.not-yet.invalid:8080"],
    ] {
        let mut server = Program::start(kvserver(&["run", &health]).args(options).current_dir(&folder));
        server.wait_for_line("the host name cannot be resolved yet");
        wait_for("the health check to succeed", || {
            http(free.port(), "GET", "/livez", "").filter(|(status, _)| *status == 200)
        });
        assert_eq!(http(free.port(), "GET", "/readyz", "").expect("the server responds").0, 503);
        server.signal(Signal::SIGTERM);
        assert_eq!(server.wait_for_exit().code(), Some(0), "{:?}", server.output_lines());
    }
    assert_eq!(
        fs::read_dir(&folder).expect("a temporary directory").count(),
        0,
        "the server has written files"
    );
}

/// Simulates how systemd runs the unit: substitutes the instance name, provides the credentials, and sets the
/// environment.
#[test]
fn systemd_unit_starts_a_server_with_its_certificate() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let (settings, credentials) = (folder.path().join("settings"), folder.path().join("credentials"));
    create_certificates(&settings, &["s1"]);
    fs::create_dir(&credentials).expect("a temporary directory");
    fs::write(
        settings.join("node.yaml"),
        "cluster: {nodes: [{id: s1, address: \"127.0.0.1:0\"}]}\napi: {listen: \"127.0.0.1:0\"}\n",
    )
    .expect("the file is written");
    let unit = include_str!("../../deploy/kvserver@.service")
        .replace("%i", "s1")
        .replace("%d", credentials.to_str().expect("the path is valid UTF-8"))
        .replace("/etc/kvserver", settings.to_str().expect("the path is valid UTF-8"));
    let all =
        |name: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='));
    for credential in all("LoadCredential") {
        let (id, path) = credential.split_once(':').expect("the credential has a name and a file");
        fs::copy(path, credentials.join(id)).expect("`kv tls init` has created the file");
    }
    let start = all("ExecStart").next().expect("the unit has a command");
    let options: Vec<&str> = start.split(' ').skip(1).collect();
    let mut command: Command = kvserver(&options);
    command.envs(all("Environment").filter_map(|set| set.split_once('='))).current_dir(&folder);
    let server = Program::start(&mut command);
    assert!(server.wait_for_line("s1 is listening on").contains("HTTP: https://"));
}

/// Returns the servers' environment variables from a Compose or Kubernetes file.
fn environment(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.filter_map(|line| {
        let (name, value) = line[line.find("KVSERVER_")?..].split_once(": ")?;
        Some((name.trim_end_matches(", value"), value.trim_end_matches('}').trim_matches('"')))
    })
}

/// Returns the output of `kvserver check` for a server with this environment.
fn check<'a>(environment: impl Iterator<Item = (&'a str, &'a str)>, replaced: &[(&str, &str)]) -> String {
    let value = |text: &str| replaced.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
    let environment = environment.map(|(name, text)| (name, value(text)));
    let (code, said, mistakes) = output(kvserver(&["check"]).envs(environment));
    assert_eq!(code, Some(0), "{mistakes}");
    said
}

#[test]
fn compose_settings_are_valid_with_and_without_certificates() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    create_certificates(folder.path(), &["s1", "s2", "s3"]);
    let replaced = [("/certificates", folder.path().to_str().expect("the path is valid UTF-8"))];
    let plain = include_str!("../../deploy/compose.yaml");
    let protected = include_str!("../../deploy/compose.tls.yaml");
    for server in ["1", "2", "3"] {
        let of = |text: &'static str| {
            let (all, services) = text.split_once("\nservices:").expect("the file has services");
            let own = services.split("\n  kv").find_map(|service| service.strip_prefix(server));
            environment(all).chain(environment(own.expect("the service exists")))
        };
        let listens = format!("\ns{server} listens on kv{server}:7001; HTTP: 0.0.0.0:8080");
        assert!(check(of(plain), &[]).contains(&listens));
        let said = check(of(plain).chain(of(protected)), &replaced);
        assert!(said.contains(&listens) && !said.contains("anyone who can reach it"), "{said}");
    }
}

#[test]
fn pod_settings_are_valid_with_and_without_certificates() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    create_certificates(folder.path(), &["s1", "s2", "s3", "s4", "s5"]);
    let here = folder.path().to_str().expect("the path is valid UTF-8");
    let plain = include_str!("../../deploy/kubernetes.yaml").to_owned();
    // The file itself recommends this.
    let protected = plain.lines().filter(|line| !line.contains("UNPROTECTED")).collect::<Vec<_>>();
    let protected = protected.join("\n").replace("#TLS ", "");
    for (text, warns) in [(plain, true), (protected, false)] {
        for (pod, server) in [("kv-0", "s1"), ("kv-1", "s2"), ("kv-2", "s3"), ("kv-3", "s4"), ("kv-4", "s5")]
        {
            let (_, own) = text.split_once(&format!("\n  {pod}.yaml: |\n")).expect("each pod has a file");
            let own: Vec<_> = own.lines().map_while(|line| line.strip_prefix("    ")).collect();
            fs::write(
                folder.path().join(format!("{pod}.yaml")),
                own.join("\n").replace("/certificates", here),
            )
            .expect("the file is written");
            let replaced = [("/certificates", here), ("/settings", here), ("$(POD)", pod)];
            let said = check(environment(&text), &replaced);
            let listens =
                format!("\n{server} listens on 0.0.0.0:7001; HTTP: 0.0.0.0:8080; health: 0.0.0.0:8090");
            assert!(said.contains(&listens) && said.contains("anyone who can reach it") == warns, "{said}");
        }
    }
}
