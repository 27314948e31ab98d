//! A damaged file is evidence, not absence. In these tables, the server that created a cluster
//! starts again while the others are down, so only its own files can keep it from starting over.

use super::files::{self, Content, Files};
use super::machines::{Machines, Setup};
use super::{Damage, Stopped, assert_has_remedy};
use kv_fixture::{wait_for, wait_until};
use std::path::{Path, PathBuf};

/// These say nothing about a cluster, and can exist without one.
const NO_EVIDENCE: [&str; 3] = ["kv-data/servers", "kv-data/s1/lock", "kv-data/s1/probe"];

/// Returns a stopped cluster, and the files of its first server.
fn stopped_cluster(setup: Setup) -> (Machines, Files) {
    let Stopped { mut machines, current, .. } = Stopped::new(setup, 1);
    machines.programs.clear();
    (machines, current)
}

/// Returns a file in each state in which it still exists.
fn states(files: &Files, path: &Path) -> Vec<(String, (PathBuf, Content))> {
    let intact = &files[path];
    let mut states = vec![("intact".to_owned(), intact.clone())];
    for damage in Damage::PARTIAL {
        let content = damage.apply(path, intact);
        if states.iter().all(|(_, other)| *other != content) {
            states.push((format!("{damage:?}"), content));
        }
    }
    let to_row = |(state, content)| (format!("{} {state}", path.display()), (path.into(), content));
    states.into_iter().map(to_row).collect()
}

/// Starts s1 with exactly these files. Returns its last words if it refuses.
fn refusal(machines: &mut Machines, files: &Files) -> Option<String> {
    machines.programs.clear();
    files::replace(&machines.home(1), Path::new("kv-data"), files);
    let program = machines.start(1);
    wait_for("the server starts or refuses", || {
        let status = program.exit_status();
        let mut lines = program.output_lines();
        if let Some(status) = status {
            assert!(matches!(status.code(), Some(1 | 2)), "the server ended with {status}");
            return Some(lines.pop());
        }
        lines.iter().any(|line| line.contains("is listening on")).then_some(None)
    })
}

fn assert_all_are_refused(machines: &mut Machines, table: &[(String, Files)]) {
    let mut started = Vec::new();
    for (name, files) in table {
        match refusal(machines, files) {
            Some(message) => assert_has_remedy(&message),
            None => started.push(name),
        }
    }
    println!("{} rows", table.len());
    assert!(started.is_empty(), "the server has started with {started:#?}");
}

#[test]
fn any_file_that_remains_prevents_a_second_cluster() {
    for setup in [Setup::Plain, Setup::Tokens] {
        let (mut machines, files) = stopped_cluster(setup);
        let paths =
            files.keys().filter(|path| !NO_EVIDENCE.iter().any(|name| path.ends_with(name)));
        let table: Vec<_> = paths
            .flat_map(|path| states(&files, path))
            .map(|(name, file)| (format!("only {name}"), Files::from([file])))
            .collect();
        assert_all_are_refused(&mut machines, &table);
    }
}

#[test]
fn no_damage_allows_a_second_certificate_authority() {
    let (mut machines, mut files) = stopped_cluster(Setup::Tokens);
    files.retain(|path, _| !path.starts_with("kv-data/tls"));
    let mut table = Vec::new();
    for path in files.keys() {
        let mut others = files.clone();
        others.remove(path);
        for (name, file) in states(&files, path) {
            table.push((name, others.clone().into_iter().chain([file]).collect()));
        }
        table.push((format!("{} removed", path.display()), others));
    }

    let mut failed = Vec::new();
    for (name, files) in &table {
        if refusal(&mut machines, files).is_none() || machines.home(1).join("kv-data/tls").exists()
        {
            failed.push(name);
        }
    }
    println!("{} rows", table.len());
    assert!(failed.is_empty(), "the server has created a CA with {failed:#?}");
}

/// No other server is there to correct this one, or to provide what it has lost.
#[test]
fn a_single_server_with_a_damaged_file_refuses_or_has_all_keys() {
    for has_snapshot in [false, true] {
        let mut machines = Machines::alone(Setup::Plain);
        machines.write(1);
        if has_snapshot {
            machines.kv(1, "snapshot");
        }
        // Only the spare segment shows how long the first one was.
        let spare_segment = machines.home(1).join("kv-data/s1/0000000002.segment");
        wait_until("the spare segment exists", || spare_segment.exists());
        machines.stop(1);
        let mut files = files::read(&machines.home(1));
        // The rows replace files, which the server would take for a copy.
        files.retain(|path, _| !path.ends_with("origin"));

        let table: Vec<_> = files.keys().flat_map(|path| states(&files, path)).collect();
        for (name, file) in &table {
            // Names the row if it fails.
            println!("{name}");
            match refusal(&mut machines, &files.clone().into_iter().chain([file.clone()]).collect())
            {
                Some(message) => assert_has_remedy(&message),
                None => machines.assert_complete(&machines.kv(1, "list")),
            }
        }
        println!("{} rows", table.len());
    }
}
