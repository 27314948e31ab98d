//! Runs commands one after another, as if they were typed into a terminal.

use anyhow::{Context, bail, ensure};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// Commands that run until the reader stops them, and what each prints when it is ready.
const SERVERS: [(&str, &str); 4] = [
    ("kvserver dev", "Ready. Try"),
    ("kvserver-lesson -- run", "is listening"),
    ("labs step", "http://"),
    (" --page", "http://"),
];
/// Variables that a reader's terminal lacks: those that `cargo run` sets, and a shared build
/// directory.
const CARGO_VAR_PREFIXES: [&str; 3] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_TARGET_DIR"];
/// Time limit for a command, including its first build.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// Each command has its own shell, which takes over the directory and the variables from the
/// previous one. The script loads them from the file `$0`, runs the command `$1`, and saves them
/// again if it succeeds.
const SCRIPT: &str =
    r#"set -o pipefail; . "$0"; eval "$1" || exit; { export -p; printf 'cd %q\n' "$PWD"; } >"$0""#;

/// Stops a server's process group when its standard input closes, that is, when this program is
/// interrupted. Otherwise, the server would keep the ports that the next run needs.
const STOP_WITH_PARENT: &str = "{ read -r; kill 0; } <&0 & exec </dev/null; ";

pub(super) struct Terminal {
    /// The file with the shell's state. Output is written next to it.
    state: PathBuf,
    server: Option<Job>,
}

/// A command and the processes that it starts. They are stopped on drop.
struct Job {
    shell: Child,
}

impl Drop for Job {
    fn drop(&mut self) {
        // Terminate the process group, wait up to 3 s for it to exit, and then kill it. Servers
        // must have released their ports before the next page starts others.
        let stop = "kill -- -$0; for _ in {1..30}; do kill -0 -- -$0 || exit; sleep 0.1; done; \
                    kill -9 -- -$0";
        if matches!(self.shell.try_wait(), Ok(None)) {
            let _ = Command::new("bash")
                .args(["-c", stop, &self.shell.id().to_string()])
                .stderr(Stdio::null())
                .status();
            let _ = self.shell.kill().and_then(|()| self.shell.wait());
        }
    }
}

impl Terminal {
    /// Opens a terminal in which `profile` has run. Its files are in `folder`.
    pub(super) fn open(folder: &Path, profile: &str) -> anyhow::Result<Terminal> {
        let state = folder.join("shell");
        std::fs::write(&state, profile)
            .with_context(|| format!("cannot write {}", state.display()))?;
        Ok(Terminal { state, server: None })
    }

    /// Runs a command. With `failure`, it must fail and print that text. A server runs until the
    /// next one starts.
    pub(super) fn run(&mut self, command: &str, failure: Option<&str>) -> anyhow::Result<()> {
        let ready_text =
            SERVERS.iter().find(|(words, _)| command.contains(words)).map(|(_, ready)| *ready);
        let is_server = ready_text.is_some();
        if is_server {
            // Dropping the previous server stops it.
            self.server = None;
        }

        let log = self.state.with_extension(if is_server { "server" } else { "output" });
        let mut shell = self.shell(command, is_server);
        let file = File::create(&log)?;
        shell.stdout(file.try_clone()?).stderr(file);
        let mut job = Job { shell: shell.spawn().context("cannot start bash")? };

        // Wait until the command exits or, for a server, until it is ready.
        let started = Instant::now();
        let read_output =
            || String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default()).into_owned();
        let status = loop {
            if let Some(status) = job.shell.try_wait()? {
                break status;
            }
            if ready_text.is_some_and(|text| read_output().contains(text)) {
                self.server = Some(job);
                return Ok(());
            }
            ensure!(started.elapsed() < TIMEOUT, "`{command}` timed out:\n{}", read_output());
            std::thread::sleep(Duration::from_millis(50));
        };

        check_result(command, status, &read_output(), failure)
    }

    /// Returns a shell that runs the command in this terminal's state.
    fn shell(&self, command: &str, is_server: bool) -> Command {
        let mut shell = Command::new("bash");
        for (name, _) in std::env::vars_os() {
            if CARGO_VAR_PREFIXES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                shell.env_remove(name);
            }
        }

        // A server gets its own process group, so that it can be stopped with its children. Other
        // commands stay in ours, so that Ctrl-C reaches them.
        let has_own_group = cfg!(unix) && is_server;
        let prelude = if has_own_group { STOP_WITH_PARENT } else { "" };
        shell.args(["-c", &format!("{prelude}{SCRIPT}")]).arg(&self.state).arg(command);
        shell.stdin(Stdio::null());
        #[cfg(unix)]
        if has_own_group {
            std::os::unix::process::CommandExt::process_group(&mut shell, 0).stdin(Stdio::piped());
        }
        shell
    }
}

/// Checks that a command succeeded or, with `failure`, that it failed and printed that text.
fn check_result(
    command: &str,
    status: ExitStatus,
    output: &str,
    failure: Option<&str>,
) -> anyhow::Result<()> {
    // `cargo test` succeeds even if its filter matches nothing.
    let test_runs: Vec<&str> = output.lines().filter(|line| line.starts_with("running ")).collect();
    if !test_runs.is_empty() && test_runs.iter().all(|line| line.starts_with("running 0 ")) {
        bail!("`{command}` runs no tests");
    }

    match failure {
        None if !status.success() => bail!("`{command}` failed:\n{}", output.trim_end()),
        Some(text) if status.success() || !output.contains(text) => {
            bail!("`{command}` should have failed with `{text}`:\n{}", output.trim_end())
        }
        _ => Ok(()),
    }
}
