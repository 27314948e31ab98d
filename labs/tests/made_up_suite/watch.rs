//! Tests of `cargo labs watch` on a generated workspace. A script replaces cargo, and this program is the test program.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use tempfile::TempDir;

tests![a_save_triggers_a_build_and_a_run, a_save_aborts_the_current_run, results_are_saved];

/// A suite whose only test exceeds every timeout until the file `fast` exists.
pub(crate) fn slow() -> Vec<scenario::Scenario> {
    let run = |seed| {
        let root = std::env::var("FAKE_ROOT").expect("set by the parent process");
        // Checked before `started` is written, so that only the next run can be fast.
        let is_fast = Path::new(&root).join("fast").exists();
        fs::write(Path::new(&root).join("started"), "").expect("a file");
        if !is_fast {
            std::thread::sleep(2 * TIMEOUT);
        }
        (crate::suite::scenarios()[0].run)(seed)
    };
    vec![scenario::Scenario { name: "lab2a_01_slow", seeded: false, run, ..crate::suite::scenarios()[0] }]
}

/// The timeout for every step. Long enough even if many tests share a processor.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The replacement for cargo: describes the workspace, and pretends to build it unless the source contains `broken`.
const CARGO: &str = r#"#!/bin/sh
case "$1" in
locate-project) echo "$FAKE_ROOT/Cargo.toml" ;;
metadata) echo '{"target_directory":"'"$FAKE_ROOT"'/target","packages":[{"name":"raft","targets":[{"name":"labs","kind":["test"]}]}]}' ;;
test)
    if grep -q broken "$FAKE_ROOT/src/a.rs"; then
        echo '{"reason":"compiler-message","message":{"level":"error","message":"no","rendered":"error: it is broken","spans":[{}]}}'
        exit 101
    fi
    echo '{"reason":"compiler-artifact","target":{"name":"labs","kind":["test"]},"executable":"'"$FAKE_PROGRAM"'","manifest_path":"'"$FAKE_ROOT"'/Cargo.toml"}'
    ;;
esac
"#;

/// Creates a workspace with a student's file that contains only a stub.
fn workspace() -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |path: &str, text: &str| fs::write(directory.path().join(path), text).expect("a file");
    fs::create_dir_all(directory.path().join("labs")).expect("a folder");
    fs::create_dir_all(directory.path().join("src")).expect("a folder");
    write("labs/student-files.toml", "[[part]]\nlab = \"lab2a\"\nfiles = [\"src/a.rs\"]\n");
    write(
        "src/a.rs",
        "// region lab2a: vote\nfn vote() {\n    not_implemented!(\"lab2a: vote: vote\")\n}\n// broken\n",
    );
    write("cargo", CARGO);
    let script = directory.path().join("cargo");
    fs::set_permissions(script, fs::Permissions::from_mode(0o755))
        .expect("the script can be made executable");
    directory
}

fn labs(arguments: &[&str], root: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_labs"));
    let me = std::env::current_exe().expect("a running program has a path");
    command.args(arguments).current_dir(root).env("CARGO", root.join("cargo"));
    command.env("FAKE_ROOT", root).env("FAKE_PROGRAM", me).env("RAFTLAB_SUITE", "all");
    command.env("RAFTLAB_TRACE_DIR", root.join("traces")).stdin(Stdio::null());
    command
}

/// A running `cargo labs watch`, and the lines that it prints.
struct Watch(Child, Receiver<String>);

impl Watch {
    fn start(root: &Path, suite: &str) -> Watch {
        let mut child = labs(&["watch", "lab2a"], root)
            .env("RAFTLAB_SUITE", suite)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the command starts");
        let (sender, lines) = mpsc::channel();
        let out = BufReader::new(child.stdout.take().expect("a pipe"));
        std::thread::spawn(move || out.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Watch(child, lines)
    }

    /// Returns the output up to the first line that starts with `prefix`.
    fn until(&self, prefix: &str) -> String {
        let mut said = String::new();
        loop {
            let line = self.1.recv_timeout(TIMEOUT);
            let line = line.unwrap_or_else(|why| panic!("no line starts with `{prefix}` ({why}):\n{said}"));
            said.push_str(&format!("{line}\n"));
            if line.starts_with(prefix) {
                return said;
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // The command never exits on its own.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn a_save_triggers_a_build_and_a_run() {
    let there = workspace();
    let watch = Watch::start(there.path(), "all");
    let said = watch.until("The code does not compile");
    assert!(said.starts_with("Watching lab2a.") && said.contains("\nerror: it is broken\n"), "{said}");
    fs::write(there.path().join("src/a.rs"), "fn vote() {}\n").expect("a file");
    let said = watch.until("  cargo labs progress");
    assert!(said.contains("\nSaved: src/a.rs\n\nlab2a: 3 of 3 tests pass.\n"), "{said}");
    // A save without a relevant change also triggers a run.
    fs::write(there.path().join("src/a.rs"), "fn vote() {} // written\n").expect("a file");
    let said = watch.until("  cargo labs progress");
    assert!(
        said.contains("\nNo change: the same tests pass and fail as before.\nlab2a: 3 of 3 tests pass.\n"),
        "{said}"
    );
}

fn a_save_aborts_the_current_run() {
    let there = workspace();
    fs::write(there.path().join("src/a.rs"), "fn vote() {}\n").expect("a file");
    let watch = Watch::start(there.path(), "slow");
    let begun = std::time::Instant::now();
    while !there.path().join("started").exists() {
        assert!(begun.elapsed() < TIMEOUT, "the run did not start");
        std::thread::sleep(Duration::from_millis(20));
    }
    fs::write(there.path().join("fast"), "").expect("a file");
    fs::write(there.path().join("src/a.rs"), "fn vote() {} // again\n").expect("a file");
    let said = watch.until("  cargo labs progress");
    assert!(said.contains("\nSaved: src/a.rs\n\nlab2a: 1 of 1 tests pass.\n"), "{said}");
}

fn results_are_saved() {
    let there = workspace();
    let progress = |arguments: &[&str]| {
        let out =
            labs(&[&["progress"], arguments].concat(), there.path()).output().expect("the command starts");
        String::from_utf8_lossy(&out.stdout).into_owned()
    };
    let said = progress(&[]);
    assert!(said.contains("\nlab2a              0 of 1             0 of 0"), "{said}");
    assert!(said.ends_with("\nNext: write vote in src/a.rs, line 2.\n  cargo labs hint\n"), "{said}");
    fs::write(there.path().join("src/a.rs"), "// region lab2a: vote\nfn vote() {}\n").expect("a file");
    assert!(
        labs(&["run", "lab2a", "--no-plant"], there.path())
            .output()
            .expect("the command starts")
            .status
            .success()
    );
    let kept = scenario::last_result::LastResult::load_all(&there.path().join("traces"));
    assert_eq!(kept.len(), 3);
    assert!(kept.values().all(|last| last.failed.is_none() && last.built_ms > 0));
}
