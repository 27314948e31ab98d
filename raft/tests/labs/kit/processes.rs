//! Runs Raft outside the simulation: three processes with real disks communicate over TCP, and one
//! of them is killed.
//!
//! The test makes no timing assertions. Its timeout is far longer than any machine needs. If it
//! expires, a process has hung, and the failure names the event that did not happen.

use anyhow::{Context, anyhow, bail, ensure};
use labrpc::process::Process;
use labrpc::schema::{Event, Header, Node, Record, Stamp};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use trace_tools::read::Reader;
use tracecheck::{Offline, Verdict};

/// The timeout after which a process is considered hung.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between checks of a server's state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SERVERS: usize = 3;
const QUORUM: usize = 2;

/// Commits a hundred commands, kills the leader, commits a hundred more, and restarts it.
pub(crate) fn three_processes_over_tcp() -> anyhow::Result<()> {
    let mut cluster = Cluster::start()?;
    let result = kill_and_restart_leader(&mut cluster);
    result.map_err(|error| anyhow!(cluster.explain(&format!("{error:#}"))))
}

fn kill_and_restart_leader(cluster: &mut Cluster) -> anyhow::Result<()> {
    let expected: Vec<String> = (1..=200).map(|number| format!("command {number}")).collect();
    expected[..100].iter().try_for_each(|command| cluster.commit(command))?;
    let victim = cluster.leader()?;
    cluster.kill(victim);
    let before = std::mem::take(&mut cluster.nodes[victim].applied);
    expected[100..].iter().try_for_each(|command| cluster.commit(command))?;
    cluster.start_server(victim)?;
    cluster.wait("all three servers have applied 200 commands", |cluster| {
        cluster.nodes.iter().all(|node| node.applied.len() >= expected.len()).then_some(())
    })?;
    cluster.stop()?;
    for (number, node) in cluster.nodes.iter().enumerate() {
        let commands: Vec<&str> = node.applied.iter().map(|(_, text)| text.as_str()).collect();
        if commands != expected || node.applied != cluster.nodes[0].applied {
            bail!(
                "s{} applied different commands, or in a different order: {commands:?}",
                number + 1
            );
        }
    }
    if !cluster.nodes[victim].applied.starts_with(&before) {
        bail!(
            "s{} applied commands before it was killed but did not reapply them afterwards",
            victim + 1
        );
    }
    let killed = Node::Server(labrpc::schema::Server(victim as u8 + 1));
    judge(cluster.folder(), killed)
}

/// A server process and its output since its last start.
struct Server {
    address: SocketAddr,
    process: Option<Process>,
    stop_requested: bool,
    /// How many times the server was started or killed. Lines from an earlier start are ignored.
    generation: u32,
    applied: Vec<(u64, String)>,
    responses: VecDeque<String>,
}

/// A line of output: the server's number, the value of `starts` at that time, and the text.
type OutputLine = (usize, u32, String);

struct Cluster {
    program: PathBuf,
    start_ns: u128,
    nodes: Vec<Server>,
    output: Receiver<OutputLine>,
    output_sender: Sender<OutputLine>,
    /// Declared last, so that it is deleted after the servers have stopped.
    folder: Option<tempfile::TempDir>,
}

impl Cluster {
    fn start() -> anyhow::Result<Cluster> {
        let mut nodes = Vec::new();
        for address in labrpc::process::free_addresses(SERVERS)? {
            let applied = Vec::new();
            let responses = VecDeque::new();
            nodes.push(Server {
                address,
                process: None,
                stop_requested: false,
                generation: 0,
                applied,
                responses,
            });
        }
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let (output_sender, output) = channel();
        let folder = Some(tempfile::tempdir()?);
        let program = program()?;
        let start_ns = since_epoch.as_nanos();
        let mut cluster = Cluster { folder, program, start_ns, nodes, output, output_sender };
        (0..SERVERS).try_for_each(|number| cluster.start_server(number))?;
        Ok(cluster)
    }

    fn folder(&self) -> &Path {
        self.folder.as_ref().map_or(Path::new("."), |folder| folder.path())
    }

    /// Starts a server, reusing its disk from the previous start.
    fn start_server(&mut self, number: usize) -> anyhow::Result<()> {
        let name_of = |number: usize| format!("s{}", number + 1);
        let me = name_of(number);
        let errors =
            File::options().create(true).append(true).open(self.folder().join(format!("{me}.err")));
        let mut command = Command::new(&self.program);
        command.args(["--me", &me, "--run", "two_worlds", "--started", &self.start_ns.to_string()]);
        command.args(["--listen", &self.nodes[number].address.to_string()]);
        command.arg("--data").arg(self.folder().join(format!("{me}.data")));
        command.arg("--trace").arg(self.folder().join(&me));
        for peer in (0..SERVERS).filter(|peer| *peer != number) {
            command.args(["--peer", &format!("{}={}", name_of(peer), self.nodes[peer].address)]);
        }
        command.env("RUST_BACKTRACE", "0").stdin(Stdio::piped()).stderr(errors?);
        let (process, output) = Process::start_piped(&mut command)?;
        let node = &mut self.nodes[number];
        node.process = Some(process);
        node.generation += 1;
        let output_sender = self.output_sender.clone();
        let start = node.generation;
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if output_sender.send((number, start, line)).is_err() {
                    return;
                }
            }
        });
        Ok(())
    }

    /// Kills a server like `kill -9`.
    fn kill(&mut self, number: usize) {
        let Some(mut process) = self.nodes[number].process.take() else { return };
        process.kill();
        // Read the output so far; later lines from this start are ignored.
        self.drain(POLL_INTERVAL);
        self.nodes[number].responses.clear();
        self.nodes[number].generation += 1;
    }

    /// Reads the available lines, waiting up to `timeout` for the next one.
    fn drain(&mut self, timeout: Duration) {
        let mut next = self.output.recv_timeout(timeout);
        while let Ok((number, generation, line)) = next {
            let node = &mut self.nodes[number];
            if node.generation == generation {
                let applied = line.strip_prefix("applied ").and_then(|rest| rest.split_once(' '));
                match applied.and_then(|(index, text)| Some((index.parse().ok()?, text.to_owned())))
                {
                    Some(applied) => node.applied.push(applied),
                    None => node.responses.push_back(line),
                }
            }
            next = self.output.recv_timeout(Duration::ZERO);
        }
    }

    fn wait<T>(
        &mut self,
        condition: &str,
        mut until: impl FnMut(&mut Self) -> Option<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(value) = until(self) {
                return Ok(value);
            }
            if Instant::now() > deadline {
                bail!("waited {} s until {condition}", TIMEOUT.as_secs());
            }
            self.drain(POLL_INTERVAL);
            self.check_all_alive()
                .map_err(|error| anyhow!("waited until {condition}, but {error}"))?;
        }
    }

    /// Returns an error if a server exited unexpectedly.
    fn check_all_alive(&mut self) -> anyhow::Result<()> {
        let processes = self.nodes.iter_mut().map(|node| (node.stop_requested, &mut node.process));
        for (number, (was_stopped, process)) in processes.enumerate() {
            let Some(process) = process.as_mut().filter(|_| !was_stopped) else { continue };
            if let Some(status) = process.exit_status() {
                bail!("s{} ended unexpectedly ({status})", number + 1);
            }
        }
        Ok(())
    }

    /// Sends a command to a running server and waits for the response.
    fn execute(&mut self, number: usize, command: &str) -> anyhow::Result<String> {
        let Some(input) = self.nodes[number].process.as_mut().and_then(Process::stdin) else {
            bail!("s{} is not running", number + 1);
        };
        writeln!(input, "{command}").with_context(|| format!("cannot write to s{}", number + 1))?;
        let condition = format!("s{} responds to `{command}`", number + 1);
        self.wait(&condition, |cluster| cluster.nodes[number].responses.pop_front())
    }

    fn running(&self) -> Vec<usize> {
        (0..SERVERS).filter(|number| self.nodes[*number].process.is_some()).collect()
    }

    /// Returns a running server's role and commit index.
    fn state(&mut self, number: usize) -> anyhow::Result<(String, u64)> {
        let response = self.execute(number, "state")?;
        let words: Vec<&str> = response.split(' ').collect();
        match words[..] {
            ["state", _, role, _, commit] if commit.parse::<u64>().is_ok() => {
                Ok((role.to_owned(), commit.parse().unwrap_or(0)))
            }
            _ => bail!("s{} responded to `state` with `{response}`", number + 1),
        }
    }

    /// Waits until there is a leader, and returns it.
    fn leader(&mut self) -> anyhow::Result<usize> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            for number in self.running() {
                if self.state(number)?.0 == "leader" {
                    return Ok(number);
                }
            }
            self.drain(POLL_INTERVAL);
        }
        bail!("timed out after {} s waiting for a leader", TIMEOUT.as_secs())
    }

    /// Proposes a command until a quorum has applied it.
    fn commit(&mut self, text: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let leader = self.leader()?;
            let response = self.execute(leader, &format!("propose {text}"))?;
            let index =
                response.strip_prefix("ok ").and_then(|rest| rest.split(' ').next()?.parse().ok());
            if let Some(index) = index
                && self.await_applied(index, text, deadline)?
            {
                return Ok(());
            }
        }
        bail!("timed out after {} s waiting for `{text}` to be committed", TIMEOUT.as_secs())
    }

    /// Waits until a quorum has applied an entry at that index. Returns whether it is the given
    /// command; if not, the leader was deposed and another entry took its place.
    fn await_applied(&mut self, index: u64, text: &str, deadline: Instant) -> anyhow::Result<bool> {
        let has_entry = |node: &Server| {
            node.applied.iter().rev().any(|(at, applied)| *at == index && applied == text)
        };
        while Instant::now() < deadline {
            let deadline = Instant::now() + 10 * POLL_INTERVAL;
            while Instant::now() < deadline {
                if self.nodes.iter().filter(|node| has_entry(node)).count() >= QUORUM {
                    return Ok(true);
                }
                self.drain(POLL_INTERVAL);
            }
            for number in self.running() {
                // A server prints applied commands before it responds with this commit index.
                if self.state(number)?.1 >= index && !has_entry(&self.nodes[number]) {
                    return Ok(false);
                }
            }
        }
        bail!(
            "timed out after {} s waiting for a quorum to apply `{text}` at index {index}",
            TIMEOUT.as_secs()
        )
    }

    /// Stops all servers and checks that they exit without an error.
    fn stop(&mut self) -> anyhow::Result<()> {
        for number in self.running() {
            self.nodes[number].stop_requested = true;
            let input = self.nodes[number].process.as_mut().and_then(Process::stdin);
            let send_result = input.map_or(Ok(()), |input| writeln!(input, "stop"));
            send_result.with_context(|| format!("cannot write to s{}", number + 1))?;
        }
        for number in 0..SERVERS {
            let condition = format!("s{} exits after `stop`", number + 1);
            let status = self.wait(&condition, |cluster| {
                cluster.nodes[number].process.as_mut()?.exit_status()
            })?;
            ensure!(status.success(), "s{} did not exit normally: {status}", number + 1);
        }
        Ok(())
    }

    /// Preserves the files of a failed test. Adds their location and the servers' error messages to
    /// the failure.
    fn explain(&mut self, problem: &str) -> String {
        let mut text = problem.to_owned();
        for number in 1..=SERVERS {
            let errors = std::fs::read_to_string(self.folder().join(format!("s{number}.err")));
            for line in errors.iter().flat_map(|errors| errors.lines()) {
                text.push_str(&format!("\n  s{number}: {line}"));
            }
        }
        if let Some(folder) = self.folder.take() {
            text.push_str(&format!("\n  traces and disks are in {}", folder.keep().display()));
        }
        text
    }
}

/// Builds the server program, which is one of the `raft` package's examples, and returns its path.
pub(super) fn program() -> anyhow::Result<PathBuf> {
    let mut cargo = raftlab_cargo::build_command(raftlab_cargo::workspace_root());
    let messages = raftlab_cargo::build(cargo.args(["--package=raft", "--example=raft-node"]))?;
    Ok(raftlab_cargo::executable(&messages, "raft-node")?)
}

/// Reads a process's trace. Only the trace of a killed process may be truncated.
fn read(path: &Path, may_be_truncated: bool) -> anyhow::Result<(Header, Vec<Record>)> {
    let name = path.display();
    let file = File::open(path).with_context(|| format!("{name}"))?;
    let (header, mut reader) =
        Reader::open(BufReader::new(file)).with_context(|| format!("{name}"))?;
    let mut records = Vec::new();
    while let Some(next) = reader.next_record() {
        match next {
            Ok((_, record)) => records.push(record),
            Err(error) if error.is_cut() && may_be_truncated => break,
            Err(error) => bail!("{name}: {error}"),
        }
    }
    Ok((header, records))
}

/// Judges the traces of all servers and incarnations as one run.
fn judge(folder: &Path, killed: Node) -> anyhow::Result<()> {
    let mut merged = Vec::new();
    let mut common_header = None;
    for number in 1..=SERVERS {
        let is_killed = killed.to_string() == format!("s{number}");
        for incarnation in 1..=if is_killed { 2 } else { 1 } {
            let path = folder.join(format!("s{number}-{incarnation}.jsonl"));
            let (header, records) = read(&path, is_killed && incarnation == 1)?;
            merged.extend(records);
            if common_header.get_or_insert(header.clone()) != &header {
                bail!("the header of {} differs from the other traces", path.display());
            }
        }
    }
    let header = common_header.context("there are no traces")?;
    let t_ns = merged.iter().map(|record| record.t_ns).max().unwrap_or(0);
    let at = Stamp { node: Node::Run, inc: 1, seq: 1 };
    let event = Event::RunEnd { records: merged.len() as u64, completed: true };
    merged.push(Record { at, t_ns, event, state: None, cause: None, clock: None });
    // The judge can treat these traces as complete: a record is written before the action that it
    // describes, so even a killed process leaves every relevant record.
    let mut offline = Offline::new(&header);
    for (line, record) in (1..).zip(merged) {
        offline.push(line, record);
    }
    let (verdicts, _) = offline.finish(false);
    for (rule, verdict) in verdicts.iter() {
        match verdict {
            Verdict::Fail(violation) => bail!("the merged traces violate {violation}"),
            Verdict::Unknown(reason) => {
                bail!("the merged traces are inconclusive for {}: {reason}", rule.id);
            }
            // This run must exercise these rules.
            Verdict::Vacuous
                if ["T2", "E6", "L3", "L4", "L5", "L7", "L9", "D1"].contains(&rule.id) =>
            {
                bail!("the merged traces never exercise {}", rule.id);
            }
            Verdict::Pass(_) | Verdict::Vacuous => {}
        }
    }
    Ok(())
}
