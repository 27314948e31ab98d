//! What `kvserver check` accepts can start. Each setting gets typical, extreme and wrong values of
//! its type, from each source. A server is started with each value that `check` accepts.

use crate::support::{kvserver, output};
use kv_cluster::certificates::{Holder, current_year, make};
use kv_fixture::{Program, wait_for};
use labrpc::process::free_addresses;
use raftlab_kvserver::SETTINGS;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// Returns values for a type, which `--help` names. `OWN` is the port of the server, `PEER` that of
/// a running one, `FREE` an unused one, and `LONG` a name of 2,000 characters.
fn values(value_name: &str) -> &'static [&'static str] {
    match value_name {
        "TEXT" => &["kv", " a b ", "ü", "a\tb", "LONG"],
        "PATH" => &["new/er", ".", "new/", "file", "file/", "file/new", "dangling/new", "LONG"],
        "SERVER" => &["s2", "kv-0", "255", "s256", "s1,s2"],
        "SERVERS" => &[
            "s1=127.0.0.1:OWN",
            "kv-0=localhost:OWN/127.0.0.1:FREE,",
            "s1=s1=127.0.0.1:OWN",
            "127.0.0.1:OWN",
        ],
        "ADDRESS" => &[
            "127.0.0.1:FREE",
            "localhost:OWN",
            "127.0.0.1:0",
            "off",
            "127.0.0.1",
            "s1=127.0.0.1:FREE",
            "localhost,localhost:FREE",
            "http://127.0.0.1:FREE",
            "[localhost]:FREE",
            "127.0.0.300:FREE",
            "ü:FREE",
            "LONG:FREE",
        ],
        "ADDRESSES" => &[
            "127.0.0.1:PEER",
            "127.0.0.1:FREE, localhost:PEER,",
            "s1=127.0.0.1:PEER",
            "127.0.0.1:0",
            "127.0.0.1:PEER 127.0.0.1:PEER",
            "127.0.0.1:PEER;localhost:PEER",
        ],
        "HOSTS" => &["a.example, b_c.example.:80,[::1]", "ü.example", "*.example", "a=b", "LONG"],
        "TIME" => &["1ms", "1m 30s", "1000y", "1001y", "0s", "5"],
        "SIZE" => &["1", "1.5 GiB", "18446744073709551615", "99999EiB", "0", "off"],
        "COUNT" => &["1", "4294967295", "4294967296", "0", "-1"],
        "BOOL" => &["true", "Off", "2"],
        "LEVEL" => &["off", "TRACE", "3"],
        "SERVICE" => &["store", "Lab", "etcd"],
        other => panic!("add values for the type {other}"),
    }
}

/// What else a file can have in place of a value. `VALUE` is a typical one.
const YAML_SHAPES: [&str; 9] = [
    "",
    "[]",
    "[VALUE]",
    "[VALUE, VALUE]",
    "[[VALUE]]",
    "{s1: VALUE}",
    "[{s1: VALUE}]",
    "[{id: s1, address: VALUE}]",
    "\"a\\0b\"",
];

#[derive(Debug)]
enum Source {
    Flag(String),
    Environment(String),
    /// The value in YAML.
    File(String),
}

/// The other settings of a row, which decide what its setting is used for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Security {
    None,
    Auto,
    Certificates,
}

struct Row<'a> {
    name: &'a str,
    security: Security,
    source: Source,
}

/// The ports that the rows use, one row after the other.
struct Ports {
    own: u16,
    peer: u16,
    free: u16,
}

impl Ports {
    fn fill_in(&self, text: &str) -> String {
        text.replace("OWN", &self.own.to_string())
            .replace("PEER", &self.peer.to_string())
            .replace("FREE", &self.free.to_string())
            .replace("LONG", &"x".repeat(2_000))
    }
}

fn flag(name: &str) -> String {
    format!("--{}", name.replace('.', "-"))
}

fn rows<'a>(name: &'a str, help: &str, ports: &Ports) -> Vec<Row<'a>> {
    let usage = help.lines().find_map(|line| line.trim().strip_prefix(&format!("{} ", flag(name))));
    let value_name = usage.and_then(|usage| usage.split(['<', '>']).nth(1)).expect("it has a flag");
    let values: Vec<_> = values(value_name).iter().map(|value| ports.fill_in(value)).collect();
    let is_certificate = value_name == "PATH" && name.starts_with("security.");
    let security = if is_certificate { Security::Certificates } else { Security::None };

    let quote = |value: &str| serde_json::Value::from(value).to_string();
    let mut rows = Vec::new();
    let mut add = |security, source| rows.push(Row { name, security, source });
    for value in &values {
        add(security, Source::Flag(value.clone()));
        add(security, Source::Environment(value.clone()));
        add(security, Source::File(quote(value)));
        // These may become part of a certificate or an identity.
        if matches!(value_name, "TEXT" | "SERVER" | "ADDRESS" | "HOSTS") {
            add(Security::Auto, Source::Flag(value.clone()));
        }
    }
    for shape in YAML_SHAPES {
        add(security, Source::File(shape.replace("VALUE", &quote(&values[0]))));
    }
    rows
}

impl Row<'_> {
    /// Returns a new working directory with the files that the values refer to.
    fn folder(&self) -> TempDir {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = |name| folder.path().join(name);
        fs::write(path("file"), "text").expect("the file is written");
        std::os::unix::fs::symlink("missing", path("dangling")).expect("the link is created");
        if let Source::File(yaml) = &self.source {
            let text = match self.name.split_once('.') {
                Some((section, name)) => format!("{section}:\n  {name}: {yaml}\n"),
                None => format!("{}: {yaml}\n", self.name),
            };
            fs::write(path("node.yaml"), text).expect("the file is written");
        }
        if self.security == Security::Certificates {
            let holder = Holder { name: "s1".to_owned(), server: true, hosts: Vec::new() };
            make(folder.path(), &[holder], current_year()).expect("the certificates are created");
        }
        folder
    }

    fn command(&self, subcommand: &str, folder: &TempDir, ports: &Ports) -> Command {
        let address = format!("127.0.0.1:{}", ports.own);
        let mut others = BTreeMap::from([("cluster.address", &*address), ("api.listen", "off")]);
        match self.security {
            Security::None => {}
            Security::Auto => others.extend([("security.auto", "true")]),
            Security::Certificates => others.extend([
                ("security.authority", "ca.pem"),
                ("security.certificate", "s1.pem"),
                ("security.key", "s1-key.pem"),
            ]),
        }
        match self.name {
            "cluster.nodes" => others.retain(|name, _| *name != "cluster.address"),
            "cluster.join" => others.extend([("id", "s2")]),
            "api.address" => others.extend([("api.listen", "127.0.0.1:0")]),
            "etcd.address" => others.extend([("etcd.listen", "127.0.0.1:0")]),
            _ => {}
        }
        others.remove(self.name);

        let mut command = kvserver(&[subcommand]);
        command.args(others.iter().map(|(name, value)| format!("{}={value}", flag(name))));
        match &self.source {
            Source::Flag(value) => command.arg(format!("{}={value}", flag(self.name))),
            Source::Environment(value) => {
                let variable = self.name.replace(['.', '-'], "_").to_uppercase();
                command.env(format!("KVSERVER_{variable}"), value)
            }
            Source::File(_) => command.arg("--config=node.yaml"),
        };
        command.current_dir(folder);
        command
    }

    /// Returns the value that `check` reports, or `None` if it refuses the settings.
    fn check(&self, ports: &Ports) -> Result<Option<String>, String> {
        let folder = self.folder();
        match output(&mut self.command("check", &folder, ports)) {
            (Some(0), table, _) => {
                let prefix = format!("{} ", self.name);
                let line = table.lines().find_map(|line| line.strip_prefix(&prefix));
                let value_and_origin = line.and_then(|line| line.trim().rsplit_once(' '));
                Ok(Some(value_and_origin.expect("the setting is shown").0.trim().to_owned()))
            }
            (Some(2), ..) => Ok(None),
            (code, _, error) => Err(format!("`check` exits with {code:?}: {error}")),
        }
    }

    fn start(&self, ports: &Ports) -> Result<(), String> {
        let folder = self.folder();
        let _peer = (self.name == "cluster.join").then(|| {
            let nodes = format!("--cluster-nodes=s1=127.0.0.1:{}", ports.peer);
            Program::start(kvserver(&["run", &nodes, "--api-listen=off"]).current_dir(&folder))
        });

        let mut server = Program::start(&mut self.command("run", &folder, ports));
        wait_for("the server starts or gives up", || {
            let has_exited = server.exit_status().is_some();
            let text = server.output_lines().join("\n");
            if has_exited || text.contains("waiting for it to become available") {
                return Some(Err(text));
            }
            text.contains(labrpc::process::SERVER_STARTED).then_some(Ok(()))
        })
    }
}

#[test]
fn every_value_that_check_accepts_can_start() {
    let addresses = free_addresses(3).expect("there are free ports");
    let [own, peer, free] = [0, 1, 2].map(|index| addresses[index].port());
    let ports = Ports { own, peer, free };
    let (_, help, _) = output(&mut kvserver(&["run", "--help"]));

    let table: Vec<_> =
        SETTINGS.iter().flat_map(|setting| rows(setting.name, &help, &ports)).collect();
    let mut started = BTreeSet::new();
    let mut failures = Vec::new();
    for row in &table {
        let Row { name, security, source } = row;
        let result = row.check(&ports).and_then(|accepted| match accepted {
            // The source makes no difference once the value has been read.
            Some(value) if started.insert(format!("{name} {security:?} {value}")) => {
                row.start(&ports)
            }
            _ => Ok(()),
        });
        if let Err(error) = result {
            let source = format!("{source:?}");
            failures.push(format!("{name} {security:?} {source:.60}: {error:.200}"));
        }
    }
    println!("{} settings, {} rows, {} starts", SETTINGS.len(), table.len(), started.len());
    assert!(failures.is_empty(), "{} rows failed: {failures:#?}", failures.len());
    assert!(started.len() > SETTINGS.len(), "`check` refuses nearly everything");
}

#[test]
fn settings_that_do_not_fit_the_data_are_refused() {
    let mut cluster = kv_fixture::Cluster::start(1);
    cluster.stop(1);
    let name = cluster.settings(1).cluster;
    for (cluster_name, service, is_accepted) in
        [(&*name, "store", true), ("other", "store", false), (&*name, "lab", false)]
    {
        let mut check = kvserver(&["check", "--cluster-name", cluster_name, "--service", service]);
        let (code, _, stderr) = output(check.current_dir(cluster.folder()));
        assert_eq!(code == Some(0), is_accepted, "{cluster_name}, {service}: {stderr}");
    }
}
