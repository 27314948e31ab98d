//! The rules that hold for every command of `kv`. A new command fails these tests until it has a
//! row in [`COMMANDS`], and a new global option until it has a check.

use super::command::{Kv, Output, command, run, start_three_servers};
use super::several_items as items;
use kv_fixture::{Cluster, wait_for, wait_until};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{io, thread};

/// What a command does if it handles several items, and one of them is bad.
#[derive(Clone, Copy)]
enum Items {
    /// It handles only one.
    One,
    /// They are one request or one result, which succeeds or fails as a whole.
    Together,
    /// The function checks what happens.
    Several(fn(&Cluster)),
}
use Items::{One, Several, Together};

/// The exit code of a command that runs until it is interrupted.
const RUNS_ON: i32 = -1;

/// A command line, its exit codes if its output is closed and if it is full, and its items. The
/// lines run in this order on three servers. `LEASE` stands for a lease.
const COMMANDS: &[(&str, [i32; 2], Items)] = &[
    ("put k v", [0, 0], One),
    ("append k w", [0, 0], One),
    ("cas k vw v", [0, 0], One),
    ("cas k other v", [1, 1], One),
    ("get k", [0, 2], One),
    ("get missing", [1, 1], One),
    ("get k --prefix", [0, 2], Together),
    ("list", [0, 2], Together),
    ("watch k", [RUNS_ON, RUNS_ON], Together),
    ("watch k --rev 1", [0, 2], Together),
    ("export", [2, 2], Together),
    ("export saved.json", [0, 0], Together),
    ("backup saved.db", [0, 0], Together),
    ("import keys.csv", [0, 0], Several(items::import)),
    ("txn {}", [0, 2], Together),
    (r#"txn {"if":[{"key":"k","value":"other"}]}"#, [1, 1], Together),
    ("delete k", [0, 0], One),
    ("delete k --prefix", [0, 0], Together),
    ("lease grant 600", [0, 2], One),
    ("lease renew LEASE", [0, 0], One),
    ("lease show LEASE", [0, 2], One),
    ("lease list", [0, 2], Together),
    ("lease keep-alive LEASE", [2, RUNS_ON], One),
    ("lease revoke LEASE", [0, 0], One),
    ("lock name --ttl 600 -- false", [1, 1], One),
    ("elect name", [1, 1], One),
    ("elect name me --ttl 600", [RUNS_ON, 2], One),
    ("service run web a:1 --ttl 600 -- false", [1, 1], One),
    ("service register web a:1 --ttl 600", [0, 0], Several(items::register)),
    ("service renew web a:1", [0, 0], Several(items::renew)),
    ("service list", [0, 2], Together),
    ("service watch", [0, 2], Together),
    ("service deregister web a:1", [0, 0], Several(items::deregister)),
    ("role add web", [0, 0], One),
    ("role grant web read k", [0, 0], One),
    ("role list", [0, 2], Together),
    ("role revoke web k", [0, 0], One),
    ("user add ann --no-password --role root", [0, 0], Several(items::add_user)),
    ("user passwd nobody", [2, 2], One),
    ("user grant ann web", [0, 0], One),
    ("user list", [0, 2], Together),
    ("user revoke ann web", [0, 0], One),
    ("user delete ann", [0, 0], One),
    ("role delete web", [0, 0], One),
    ("auth enable", [2, 2], One),
    ("auth disable", [0, 0], One),
    ("auth status", [0, 2], One),
    ("auth token", [2, 2], One),
    ("compact", [0, 0], One),
    ("snapshot", [0, 0], One),
    ("load --operations 1", [0, 2], Several(items::load)),
    ("load --operations 1 --http", [3, 3], Together),
    ("status", [0, 2], Together),
    ("cluster peers", [0, 2], Together),
    ("cluster token", [2, 2], One),
    ("cluster rotate-ca", [2, 2], Together),
    ("cluster bootstrap --without s3", [2, 2], Together),
    ("cluster finalize-upgrade", [0, 0], One),
    ("cluster transfer", [0, 0], One),
    ("cluster may-stop s3 --wait", [0, 0], One),
    ("cluster may-stop s2", [1, 1], One),
    ("cluster leave s3", [0, 0], One),
    ("cluster join s9", [2, 2], One),
    ("cluster restart --allow-downtime -- false {server}", [3, 3], Several(items::restart)),
    ("completion bash", [0, 2], One),
    ("man .", [0, 0], Together),
    ("tls init certificates s1", [0, 0], Several(items::create_certificates)),
    ("tls client certificates ann", [0, 0], One),
    ("tls renew certificates", [0, 0], Several(items::renew_certificates)),
];

fn needs_servers(line: &str) -> bool {
    !["completion ", "man ", "tls "].iter().any(|command| line.starts_with(command))
}

fn is_command(line: &str, command: &str) -> bool {
    format!("{line} ").starts_with(&format!("{command} "))
}

/// Returns the arguments of a line, with options before the command or after it.
fn arguments(line: &str, options: &str, are_first: bool) -> String {
    let line = line.replace("LEASE", "1");
    if are_first {
        format!("{options} {line}")
    } else if line.contains(" -- ") {
        line.replacen(" -- ", &format!(" {options} -- "), 1)
    } else {
        format!("{line} {options}")
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn kv(folder: &Path, line: &str) -> Output {
    run(folder, &words(line), "")
}

/// Returns a directory with the files that the commands read.
fn working_directory() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::write(folder.path().join("keys.csv"), "a,1\n").expect("the file is written");
    folder
}

/// Returns the lines under a heading of a command's help, which clap generates from its tree.
fn help_section(command: &str, heading: &str) -> Vec<String> {
    let (_, help, _) = kv(Path::new("."), &format!("{command} -h"));
    let lines = help.lines().skip_while(|line| *line != heading).skip(1);
    lines.take_while(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Returns the commands at or below this one that have no subcommands.
fn leaves(command: &str) -> Vec<String> {
    let entries = help_section(command, "Commands:");
    if entries.is_empty() {
        return vec![command.trim().to_owned()];
    }
    // Deeper indentation continues a description.
    let names = entries.iter().filter(|line| !line.starts_with("   ")).map(|line| words(line)[0]);
    names
        .filter(|name| *name != "help")
        .flat_map(|name| leaves(&format!("{command} {name}")))
        .collect()
}

/// Calls `check` for all items at once, because most of them only wait. Returns its complaints.
fn check_all<T: Send>(
    items: impl Iterator<Item = T>,
    check: impl Fn(T) -> Option<String> + Sync,
) -> Vec<String> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.map(|item| scope.spawn(|| check(item))).collect();
        threads.into_iter().filter_map(|thread| thread.join().expect("the check ends")).collect()
    })
}

#[test]
fn every_command_has_a_row() {
    let commands = leaves("");
    assert!(commands.len() > 50, "{commands:?}");
    for command in &commands {
        let rows: Vec<_> = COMMANDS.iter().filter(|row| is_command(row.0, command)).collect();
        assert!(!rows.is_empty(), "`kv {command}` has no row");

        // The words of the user's own command are not items.
        let positional = help_section(command, "Arguments:");
        let has_list = positional.iter().any(|line| {
            words(line)
                .first()
                .is_some_and(|name| name.ends_with("...") && !name.contains("COMMAND"))
        });
        let has_check = rows.iter().any(|row| matches!(row.2, Several(_)));
        assert!(has_check || !has_list, "`kv {command}` takes a list, but has no check for that");
    }
}

#[test]
fn global_options_apply_before_and_after_every_command() {
    let cluster = Cluster::start(1);
    let servers = format!("--servers {}", cluster.address(1));
    // Each option, a value, and the exit code and message that show that it has been applied. The
    // timeout has its own test.
    let checks = [
        ("--servers", "nowhere".to_owned(), 2, "invalid server address `nowhere`"),
        ("--tls", "missing --servers nowhere".to_owned(), 2, "missing/ca.pem"),
        ("--user", "ann --servers nowhere".to_owned(), 2, "cannot ask for a password"),
        ("--cluster", format!("other --timeout 1s {servers}"), 3, ""),
        ("--timeout", "1s --servers nowhere".to_owned(), 2, "invalid server address"),
        ("--consistency", "stale --servers nowhere".to_owned(), 2, "--consistency has no effect"),
        ("--trace", "traces --servers nowhere".to_owned(), 2, "--trace has no effect"),
    ];
    let help = help_section("", "Options:");
    let options =
        help.iter().filter(|line| line.starts_with("      --")).map(|line| words(line)[0]);
    assert_eq!(BTreeSet::from_iter(options), checks.iter().map(|check| check.0).collect());

    for (option, value, expected_code, message) in checks {
        // These commands use the option, which their own tests check. The others warn about it.
        let users: &[&str] = match option {
            "--consistency" => &["get", "list", "export", "service list", "elect name"],
            "--trace" => &["get", "put", "append", "cas", "delete"],
            _ => &[],
        };
        let option = format!("{option} {value}");
        let is_applied = |line: &str, (code, _, error): &Output| {
            let is_user = users.iter().any(|command| is_command(line, command));
            let message = if is_user { "invalid server address" } else { message };
            (*code == expected_code && error.contains(message)) || is_tls_mismatch(line, error)
        };
        let mut wrong = check_all(rows_in_both_orders(needs_servers), |(line, is_first)| {
            let arguments = arguments(line, &option, is_first);
            let output = kv(working_directory().path(), &arguments);
            (!is_applied(line, &output)).then(|| format!("{arguments}: {output:?}"))
        });

        // The other commands ignore the option, and build on each other's files.
        for is_first in [true, false] {
            let folder = working_directory();
            for (line, ..) in COMMANDS.iter().filter(|row| !needs_servers(row.0)) {
                let arguments = arguments(line, &option, is_first);
                let (code, _, error) = kv(folder.path(), &arguments);
                if code != 0 {
                    wrong.push(format!("{arguments}: {error}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}

fn rows_in_both_orders(filter: fn(&str) -> bool) -> impl Iterator<Item = (&'static str, bool)> {
    let lines = COMMANDS.iter().map(|row| row.0).filter(move |line| filter(line));
    lines.flat_map(|line| [(line, true), (line, false)])
}

/// Whether a command has failed before it has contacted a server, because it needs or refuses TLS.
fn is_tls_mismatch(line: &str, error: &str) -> bool {
    (line == "cluster rotate-ca" && error.contains("does not use TLS"))
        || (line.ends_with("--http") && error.contains("does not support TLS"))
}

/// Runs these commands with a timeout, and checks that they end in time with one of these codes,
/// and without this text in their error.
fn assert_deadline_holds(filter: fn(&str) -> bool, options: &str, codes: &[i32], wrong_text: &str) {
    // The default timeout, or a second one, would make it 10 s. The rest is for a busy machine.
    const LIMIT: Duration = Duration::from_millis(9_500);

    let options = format!("{options} --timeout 5s");
    let lines = COMMANDS.iter().map(|row| row.0).filter(|line| filter(line));
    let wrong = check_all(lines.enumerate(), |(index, line)| {
        let folder = working_directory();
        let arguments = arguments(line, &options, index % 2 == 0);
        let mut kv = command(folder.path(), &words(&arguments)).spawn().expect("kv starts");
        let start = Instant::now();
        while kv.try_wait().expect("kv is a child").is_none() && start.elapsed() < LIMIT {
            thread::sleep(Duration::from_millis(100));
        }
        let output = kv.kill().and_then(|()| kv.wait_with_output()).expect("kv ends");

        let code = output.status.code().unwrap_or(RUNS_ON);
        let error = String::from_utf8_lossy(&output.stderr);
        let is_right = codes.contains(&code) || is_tls_mismatch(line, &error);
        (!is_right || error.contains(wrong_text)).then(|| format!("{arguments}: {code}: {error}"))
    });
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn one_deadline_holds_if_all_servers_are_silent() {
    let sockets = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let addresses = sockets.each_ref().map(|socket| socket.local_addr().expect("it is bound"));
    let servers = addresses.map(|address| address.to_string()).join(",");
    let folder = working_directory();
    assert_eq!(kv(folder.path(), "tls init . s1").0, 0);

    let with_login = format!("--servers {servers} --user ann:pw --tls {}", folder.path().display());
    assert_deadline_holds(needs_servers, &format!("--servers {servers}"), &[3], "unknown");
    assert_deadline_holds(needs_servers, &with_login, &[3], "unknown");
}

#[test]
fn one_deadline_holds_if_only_a_minority_responds() {
    let mut cluster = Cluster::start(3);
    let _sockets = [1, 3].map(|server| {
        cluster.stop(server);
        wait_for("the address is free", || TcpListener::bind(cluster.address(server)).ok())
    });
    wait_until("s2 has no leader", || cluster.status(2).leader.is_none());
    let servers = Vec::from_iter(cluster.members.values().cloned()).join(",");
    // One server alone can serve a watch from a revision, take a snapshot, and refuse requests.
    let ends = |line: &str| needs_servers(line) && line != "watch k --rev 1";
    // Each command has a more precise error than the last resort.
    assert_deadline_holds(ends, &format!("--servers {servers}"), &[0, 2, 3], "did not finish");
}

#[test]
fn exit_codes_hold_if_the_output_is_closed_or_full() {
    let closed = || Stdio::from(io::pipe().expect("a pipe").1);
    let full = || Stdio::from(File::options().write(true).open("/dev/full").expect("it exists"));
    let wrong = check_all([closed, full].into_iter().enumerate(), |(column, open_output)| {
        let cluster = start_three_servers(|_| {});
        fs::write(cluster.folder().join("keys.csv"), "a,1\n").expect("the file is written");
        let lease = cluster.ok(&["lease", "grant", "600"]);

        let mut wrong = String::new();
        for (line, codes, _) in COMMANDS.iter().filter(|row| row.1[column] != RUNS_ON) {
            let line = format!("--timeout 60s {}", line.replace("LEASE", &lease));
            let mut command = cluster.kv_command(&words(&line));
            let status = command.stdout(open_output()).stderr(open_output()).status();
            let code = status.expect("kv starts").code();
            if code != Some(codes[column]) {
                wrong += &format!("{line}: {code:?} in column {column}; ");
            }
        }
        (!wrong.is_empty()).then_some(wrong)
    });
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_bad_item_fails_the_command_but_does_not_block_the_others() {
    let cluster = items::start_cluster();
    for (_, _, items) in COMMANDS {
        if let Several(check) = items {
            check(&cluster);
        }
    }
}
