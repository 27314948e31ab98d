//! Builds three protocols outside the workspace, as their authors would, and reads the reports about
//! planted mistakes.

use kv_fixture::Program;
use labrpc::process::free_addresses;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use toml_edit::DocumentMut;
use tracecheck::schema::{Event, Line, Record, read_line};

const TWO_PHASE_COMMIT: &str = "two-phase-commit";
const GOSSIP: &str = "gossip";
const TRANSACTIONS: &str = "transactions";
const COORDINATOR_FILE: &str = "src/coordinator.rs";
const CODE_FILE: &str = "src/lib.rs";
const TESTS_FILE: &str = "tests/labs/main.rs";

/// The shared settings that the template expects of its workspace.
const MANIFEST: &str = r#"
[workspace]
resolver = "3"
members = ["gossip", "transactions", "two-phase-commit"]
package.edition = "2024"
lints.rust.warnings = "deny"

[workspace.dependencies]
labrpc = { path = 'KIT/labrpc' }
serde = "1.0"
tarpc = "0.38"
tracing = "0.1"
"#;

/// A change to one file, and what the report must then say.
struct Mistake {
    package: &'static str,
    file: &'static str,
    old: &'static str,
    new: &'static str,
    report: &'static [&'static str],
}

const fn mistake(
    (package, file): (&'static str, &'static str),
    (old, new): (&'static str, &'static str),
    report: &'static [&'static str],
) -> Mistake {
    Mistake { package, file, old, new, report }
}

#[rustfmt::skip]
const MISTAKES: [Mistake; 16] = [
    // A participant replies before its vote is on disk.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("self.write(&mut account, Record::Prepared \
                                             { txn, change }).await;",
        "account.prepared = Some((txn, change)); let node = self.node.clone();
         tokio::spawn(async move { node.store(&Record::Prepared { txn, change }).await; info!(txn, \"Vote stored\") });"),
        &["recorded \"Voted\" (yes=true) for txn=", "before it had recorded \"Vote stored\"", "durable-vote:"]),
    // A participant aborts on a timeout after voting yes.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("if let Ok(Some(commit)) = client.decide(context(), \
                                             txn, None).await {",
        "if let Some(commit) = client.decide(context(), txn, None).await.unwrap_or(Some(false)) {"),
        &["recorded \"Finished\" (commit=false)", "no-lone-abort:"]),
    // The coordinator announces its decision before it is on disk.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("self.node.store(&(txn, commit)).await;",
        "if commit { self.announce(transfer, txn, commit); } self.node.store(&(txn, \
         commit)).await;"),
        &["recorded \"Finished\" (commit=true)", "durable-decision:"]),
    // The coordinator takes silence for a yes.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("matches!(vote, Ok(Ok(true)))", "!matches!(vote, Ok(Ok(false)))"),
        &["of 2 yes votes", "unanimity:"]),
    // A participant does not ask about its open transaction after a crash.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("let in_doubt = account.prepared;", "let in_doubt = account.prepared.filter(|_| false);"),
        &["but never recorded \"Finished\"", "termination:", "crash"]),
    // A read ignores the transaction that holds the account.
    mistake((TWO_PHASE_COMMIT, CODE_FILE), ("account.prepared.is_none().then_some(account.balance)", "Some(account.balance)"),
        &["but in every valid order of the operations it returns", "linearizability:"]),
    // The mistake that the chapter plants.
    mistake((GOSSIP, CODE_FILE), ("while client.submit", "if client.submit"),
        &["never recorded \"Delivered\"", "delivery:", "cargo labs replay gossip_01_faults"]),
    mistake((GOSSIP, CODE_FILE), ("eventually_everywhere(\"Accepted\",", "eventually_everywhere(\"Acepted\","),
        &["nothing in the run triggered it. It needs an event \"Acepted\"", "Did you mean \"Accepted\"?"]),
    mistake((GOSSIP, CODE_FILE), ("&[\"value\"]", "&[\"valu\"]"), &["undecided", "has no field `valu`"]),
    mistake((GOSSIP, CODE_FILE), ("eventually_everywhere(\"Accepted\",", "at_most_once("),
        &["recorded \"Delivered\" for value=1, although", "had done so before"]),
    mistake((GOSSIP, CODE_FILE), ("info!(value, \"Delivered\");", "println!(\"red \\x1b[31m\"); info!(\"<b>\\x1b[2J\");"),
        &["prints: red", "\\u{1b}[2J"]),
    // The coordinator takes silence for a yes.
    mistake((TRANSACTIONS, COORDINATOR_FILE), ("vote.unwrap_or(None)?", "vote.unwrap_or(Some(Amounts::new()))?"),
        &["of 2 yes votes", "unanimity:"]),
    // A leader announces its own conclusion, not the decision in the log.
    mistake((TRANSACTIONS, COORDINATOR_FILE), ("Decide(txn, proposal)).await;", "Decide(txn, proposal.clone())).await.map(|_| proposal);"),
        &["before it could know of any \"Decided\"", "durable-decision:"]),
    // A new leader decides again.
    mistake((TRANSACTIONS, COORDINATOR_FILE), ("Decide(_, decision) if is_undecided", "Decide(_, decision)"),
        &["recorded \"Decided\" (commit=false)", "atomicity:"]),
    // A new leader ignores the transactions that began before it was elected.
    mistake((TRANSACTIONS, COORDINATOR_FILE), ("replica.is_leader() && started.insert(txn)", "started.insert(txn) && replica.is_leader()"),
        &["but no node recorded \"Finished\"", "termination:"]),
    // Only withdrawals take locks.
    mistake((TRANSACTIONS, "src/shard.rs"), ("changes.contains_key(&account)", "changes.get(&account).is_some_and(|amount| *amount < 0)"),
        &["but in every valid order of the operations it returns", "strict-serializability:"]),
];

/// Returns the project's manifest. It has the kit's settings for third-party crates, so that their
/// builds are reused. The kit's own crates are built again anyway, and are not worth optimising.
fn manifest(kit_manifest: &[u8]) -> String {
    let mut kit: DocumentMut = String::from_utf8_lossy(kit_manifest).parse().expect("it is TOML");
    let is_third_party = |name: &str| {
        ["*", "crc32fast", "proc-macro2", "strsim", "tokio", "xxhash-rust"].contains(&name)
    };
    let packages = kit["profile"]["dev"]["package"].as_table_mut().expect("it is a table");
    packages.retain(|name, _| is_third_party(name));
    kit["profile"]["dev"]["opt-level"] = toml_edit::value(0);
    kit.retain(|key, _| key == "profile");
    format!("{MANIFEST}{kit}")
}

struct Project {
    root: PathBuf,
    target: PathBuf,
}

impl Project {
    fn create(root: &Path) -> Project {
        let kit_root = testkit::workspace_root();
        let read = |path: &str| fs::read(kit_root.join(path)).expect("the file exists");
        let mut files = labs::files::Files::new();
        files.extend(
            labs::new::files(GOSSIP)
                .into_iter()
                .map(|(path, bytes)| (format!("{GOSSIP}/{path}"), bytes)),
        );
        for path in [CODE_FILE, TESTS_FILE, "Cargo.toml.in"] {
            files.insert(
                format!("{TWO_PHASE_COMMIT}/{}", path.trim_end_matches(".in")),
                read(&format!("labs/protocol/examples/{TWO_PHASE_COMMIT}/{path}")),
            );
        }
        let solution = format!("grading/examples/{TRANSACTIONS}");
        for path in labs::files::paths_below(&kit_root.join(&solution)).expect("it exists") {
            let bytes = read(&format!("{solution}/{path}"));
            files.insert(format!("{TRANSACTIONS}/{}", path.trim_end_matches(".in")), bytes);
        }
        files.extend([
            ("Cargo.toml".to_owned(), manifest(&read("Cargo.toml")).into()),
            ("Cargo.lock".to_owned(), read("Cargo.lock")),
        ]);
        for (_, bytes) in files.iter_mut().filter(|(path, _)| path.ends_with(".toml")) {
            let text = String::from_utf8_lossy(bytes)
                .replace("../../../", "KIT/")
                .replace("../../", "KIT/labs/");
            *bytes = text
                .replace("KIT", &kit_root.display().to_string().replace('\\', "/"))
                .into_bytes();
        }
        labs::files::mirror(&files, root).expect("the directory is writable");
        Project { root: root.to_owned(), target: labs::targets::directory(kit_root) }
    }

    /// Builds a package's program from the current sources.
    fn program(&self, name: &str) -> PathBuf {
        // The same selection as in `test`, so that nothing is built again.
        let mut cargo = labs::cargo::command();
        cargo.args(["test", "--no-run", "--offline", "--workspace"]).current_dir(&self.root);
        let messages = raftlab_cargo::build(cargo.env("CARGO_TARGET_DIR", &self.target));
        raftlab_cargo::executable(&messages.expect("it builds"), name).expect("it is a program")
    }

    /// Runs the tests that match. Returns whether they pass, and the output without line breaks.
    fn test(&self, filter: &str) -> (bool, String) {
        // With the whole workspace selected, all packages get the same dependency features.
        let mut cargo = labs::cargo::command();
        cargo.args(["test", "--offline", "--workspace", filter]).current_dir(&self.root);
        let output = cargo.env("CARGO_TARGET_DIR", &self.target).output().expect("cargo starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        println!("{text}");
        (output.status.success(), text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn check(&self, Mistake { package, file, old, new, report }: &Mistake) {
        let path = self.root.join(package).join(file);
        let correct_source = fs::read_to_string(&path).expect("the file exists");
        assert_eq!(correct_source.matches(old).count(), 1, "{old}");
        fs::write(&path, correct_source.replace(old, new)).expect("the file is writable");
        let (passed, output) = self.test(match *package {
            TWO_PHASE_COMMIT => "commit_",
            TRANSACTIONS => "transactions_01",
            _ => GOSSIP,
        });
        assert!(!passed && !output.contains('\x1b'), "{new}");
        for words in *report {
            assert!(output.contains(words), "the report lacks `{words}`");
        }
        fs::write(&path, correct_source).expect("the file is writable");
    }

    /// Runs the broadcast over TCP, with a server that is killed and two that start late, and checks
    /// the run.
    fn check_processes(&self) {
        let addresses = free_addresses(3).expect("there are free ports");
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let program = self.program(GOSSIP);
        let data = self.root.join("data");
        let start =
            |node| Program::start(Command::new(&program).arg(node).arg(&data).args(&addresses));
        let has_delivered = |file: &str| {
            let is_delivery = |record: &Record| matches!(&record.event, Event::Logged { name, .. } if name == "Delivered");
            records(&data.join(file)).iter().any(is_delivery)
        };
        let first = start("s1");
        start("c1").wait_for_exit();
        drop(first);
        let check = || {
            let output = Command::new(&program).arg("check").arg(&data).output();
            let output = output.expect("the program starts");
            println!("{}", String::from_utf8_lossy(&output.stdout));
            output.status.code()
        };
        assert_eq!(check(), Some(3), "s2 and s3 have not delivered yet");
        let servers = ["s1", "s2", "s3"].map(start);
        testkit::wait_until("all servers deliver", || {
            ["s1-2.jsonl", "s2-1.jsonl", "s3-1.jsonl"].into_iter().all(has_delivered)
        });
        drop(servers);
        assert_eq!(check(), Some(0));
        let mut spans = tracecheck::otlp::Spans::default();
        for record in ["c1-1.jsonl", "s1-1.jsonl"].iter().flat_map(|file| records(&data.join(file)))
        {
            spans.record(&record);
        }
        let export: serde_json::Value =
            serde_json::from_str(&spans.finish().0).expect("the export is JSON");
        let span = &export["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
        assert_eq!(
            [&span["name"], &span["events"][1]["name"]],
            ["broadcast", "Delivered"],
            "{export}"
        );
        assert!(span["attributes"][0]["value"]["intValue"].is_string(), "{export}");
    }
}

/// Checks a run of the broadcast that release 0.3.0 has recorded, and starts a server from its data.
fn check_released_run(project: &Project) {
    let released = testkit::workspace_root().join("grading/tests/e2e/gossip-0.3.0");
    let paths = labs::files::paths_below(&released).expect("it exists");
    let data = project.root.join("released");
    labs::files::write(&labs::files::read(&released, paths).expect("it is readable"), &data)
        .expect("the directory is writable");
    let program = project.program(GOSSIP);
    let command = || Command::new(&program);
    let output = command().arg("check").arg(&data).output().expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let address = free_addresses(1).expect("there is a free port")[0].to_string();
    let _server = Program::start(command().arg("s1").arg(&data).arg(address));
    let is_delivery = |record: &Record| matches!(&record.event, Event::Logged { fields, .. } if fields.get("value") == Some(&532.into()));
    testkit::wait_until("s1 delivers what it has stored", || {
        records(&data.join("s1-2.jsonl")).iter().any(is_delivery)
    });
}

/// Runs transactions over TCP while one server of each group is killed, and checks the run.
fn check_transaction_processes(project: &Project) {
    let addresses = free_addresses(9).expect("there are free ports");
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    let program = project.program(TRANSACTIONS);
    let data = project.root.join("bank");
    let command = |node: &str| {
        let mut command = Command::new(&program);
        command.arg(node).arg(&data).args(&addresses);
        command
    };
    let start = |number| Program::start(&mut command(&format!("s{number}")));
    let transfer = |expected: &str| {
        let output = command("c1").output().expect("the program starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(expected), "{text}");
    };
    let mut servers: Vec<_> = (1..=9).map(|number| Some(start(number))).collect();
    transfer("{0: 100, 1: 100}");
    for index in [0, 4, 8] {
        servers[index] = None;
    }
    transfer("{0: 90, 1: 110}");
    servers[0] = Some(start(1));
    servers[1] = None;
    transfer("{0: 80, 1: 120}");
    let has_finished = |file: &str| {
        let is_commit = |record: &&Record| matches!(&record.event, Event::Logged { name, fields, .. } if name == "Finished" && fields["commit"] == true);
        records(&data.join(file)).iter().filter(is_commit).count() == 3
    };
    testkit::wait_until("the shards finish", || {
        has_finished("s4-1.jsonl") && has_finished("s7-1.jsonl")
    });
    drop(servers);
    let output =
        Command::new(&program).arg("check").arg(&data).output().expect("the program starts");
    let text =
        String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    let has_passed = |rule| text.contains(&format!(" {rule} pass "));
    assert!(
        output.status.success() && ["L7", "strict-serializability"].into_iter().all(has_passed),
        "{text}"
    );
}

/// Returns the complete records of a trace file that may still be growing.
fn records(path: &Path) -> Vec<Record> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let parse_record = |line| {
        if let Ok(Line::Record(parse_record)) = read_line(line, false) {
            Some(parse_record)
        } else {
            None
        }
    };
    text.lines().filter_map(parse_record).collect()
}

#[test]
fn external_protocols_pass_and_their_bugs_are_reported() {
    let folder = tempfile::tempdir().expect("a temporary directory can be created");
    let project = Project::create(folder.path());
    for (filter, result) in
        [("commit_", "ok. 3 passed"), (GOSSIP, "ok. 1 passed"), (TRANSACTIONS, "ok. 3 passed")]
    {
        let (passed, output) = project.test(filter);
        assert!(passed && output.contains(result), "{filter} does not pass");
    }
    project.check_processes();
    check_released_run(&project);
    check_transaction_processes(&project);
    for mistake in &MISTAKES {
        project.check(mistake);
    }
}
