//! Runs `kv` in the directory of a cluster, where it discovers the servers.

use kv_fixture::Cluster;
use kv_node::Settings;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

/// The path of `kv`, which belongs to another package.
pub(crate) static KV: LazyLock<PathBuf> = LazyLock::new(|| kv_fixture::program("kv"));

/// The exit code, standard output and standard error.
pub(crate) type Output = (i32, String, String);

/// Starts three servers, and lists them for `kv` as `kvserver dev` does.
pub(crate) fn start_three_servers(configure: fn(&mut Settings)) -> Cluster {
    let cluster = Cluster::start_with(3, move |settings| {
        // A sync on a busy machine can exceed the default, which would depose a leader or abandon a
        // transfer.
        settings.election_timeout = Duration::from_secs(1);
        configure(settings);
    });
    let list: String = cluster.members.values().map(|address| format!("{address}\n")).collect();
    fs::write(cluster.folder().join("kv-data/servers"), list).expect("the file is written");
    fs::create_dir_all(cluster.folder().join("below")).expect("a temporary directory");
    cluster
}

pub(crate) trait Kv {
    /// Returns a command whose output is piped.
    fn kv_command(&self, arguments: &[&str]) -> Command;

    /// Runs `kv` in the subdirectory `below`.
    fn kv(&self, arguments: &[&str], input: &str) -> Output;

    /// Starts `kv` and leaves it running.
    fn start_kv(&self, arguments: &[&str]) -> Child {
        self.kv_command(arguments).spawn().expect("kv starts")
    }

    /// Runs `kv`, which must succeed, and returns its output.
    #[track_caller]
    fn ok(&self, arguments: &[&str]) -> String {
        let (code, out, error) = self.kv(arguments, "");
        assert_eq!(code, 0, "{arguments:?}: {error}");
        out
    }

    /// Returns the store's current revision.
    fn revision(&self) -> i64 {
        revision(&self.ok(&["txn", "{}"]))
    }
}

impl Kv for Cluster {
    fn kv_command(&self, arguments: &[&str]) -> Command {
        command(self.folder(), arguments)
    }

    fn kv(&self, arguments: &[&str], input: &str) -> Output {
        run(&self.folder().join("below"), arguments, input)
    }
}

pub(crate) fn command(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(&*KV);
    command.args(arguments).current_dir(folder).env_remove("KV_SERVERS");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

pub(crate) fn run(folder: &Path, arguments: &[&str], input: &str) -> Output {
    let mut process = command(folder, arguments).stdin(Stdio::piped()).spawn().expect("kv starts");
    process
        .stdin
        .take()
        .expect("the stream is piped")
        .write_all(input.as_bytes())
        .expect("kv reads its input");
    let output = process.wait_with_output().expect("kv exits");
    let to_text = |bytes| String::from_utf8(bytes).expect("kv prints text");
    (
        output.status.code().expect("kv exits normally"),
        to_text(output.stdout),
        to_text(output.stderr),
    )
}

pub(crate) fn negative_result(message: &str) -> Output {
    (1, String::new(), format!("{message}\n"))
}

/// Returns the first revision in a JSON response.
pub(crate) fn revision(stdout: &str) -> i64 {
    let number = stdout.split("\"revision\":").nth(1).expect(stdout);
    number
        .split(|c: char| !c.is_ascii_digit())
        .next()
        .and_then(|digits| digits.parse().ok())
        .expect(stdout)
}
