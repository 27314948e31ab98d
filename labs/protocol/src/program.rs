//! Runs one node as a process, with TCP, a real disk and a trace file.

use crate::events::{header, install_subscriber, record_with};
use crate::node::Node;
use crate::tcp::{ListenError, TcpNetwork};
use labrpc::real::{FileDisk, HostOptions, OpenError, RealHost};
use labrpc::schema::{self, ParseNodeError, Record, RunId, Server};
use labrpc::{JsonLines, NotImplemented, Recorder, Sink};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tracecheck_rules::Rule;
use tracecheck_rules::recorded::rules_event;

const USAGE: &str = "Pass the node, a directory for data and traces, and the addresses of all \
                     servers, for example: s1 data localhost:7001 localhost:7002 localhost:7003. \
                     To check a run, pass: check data";

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("missing arguments. {USAGE}")]
    Usage,
    #[error("{0}. {USAGE}")]
    Node(#[from] ParseNodeError),
    #[error(
        "cannot start {0}: it is neither a client nor one of the {1} servers that have an address. \
         {USAGE}"
    )]
    NoAddress(schema::Node, u8),
    #[error("invalid address `{0}`; expected HOST:PORT. {USAGE}")]
    Address(String),
    #[error(
        "expected a directory, but `{0}` looks like an address. To use it, write `./{0}`. {USAGE}"
    )]
    Directory(String),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("cannot write {}: {}. Choose another directory", .0.display(), .1)]
    Trace(PathBuf, io::Error),
    #[error(transparent)]
    Disk(#[from] OpenError),
    #[error("{0} has stopped: a task panicked. See the message above")]
    Panic(schema::Node),
    #[error("cannot start: {0}")]
    Start(#[from] io::Error),
}

/// Like [`main_with_rules`], but without rules. The verdict on its traces is then unknown.
pub fn main(server: fn(Node), client: impl AsyncFnOnce(Node)) -> ExitCode {
    main_with_rules(server, Vec::new(), client)
}

/// The `main` of a program that runs one node: `PROGRAM NODE DIRECTORY ADDRESS…`, with the
/// addresses of s1, s2 and so on.
///
/// A server such as `s1` runs until it is killed, and a client such as `c1` until `client` returns.
/// Each start writes a trace file to the directory, which carries the rules. Connections are
/// neither encrypted nor authenticated.
///
/// `PROGRAM check DIRECTORY` judges these files like `tracecheck check --merge`, but also by the
/// rules that are functions.
pub fn main_with_rules(
    server: fn(Node),
    rules: Vec<Rule>,
    client: impl AsyncFnOnce(Node),
) -> ExitCode {
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    if arguments.first().is_some_and(|command| command == "check") {
        return tracecheck::cli::check::main(rules);
    }
    install_subscriber();
    install_stub_hook();
    let Err(error) = run(&arguments, server, &rules, client) else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    match error {
        Error::Usage | Error::Node(_) | Error::NoAddress(..) => ExitCode::from(2),
        Error::Address(_) | Error::Directory(_) => ExitCode::from(2),
        _ => ExitCode::from(1),
    }
}

/// Prints the task of a stub that is reached. The default hook would print `Box<dyn Any>`.
fn install_stub_hook() {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match panic.payload().downcast_ref() {
        Some(NotImplemented { what, place }) => {
            eprintln!("error: not implemented: {what} ({place})");
        }
        None => print_panic(panic),
    }));
}

/// Runs the node that the arguments name.
fn run(
    arguments: &[String],
    server: fn(Node),
    rules: &[Rule],
    client: impl AsyncFnOnce(Node),
) -> Result<(), Error> {
    let [id, directory, addresses @ ..] = arguments else { return Err(Error::Usage) };
    let Ok(servers @ 1..) = u8::try_from(addresses.len()) else { return Err(Error::Usage) };
    let id: schema::Node = id.to_lowercase().parse()?;
    match id {
        schema::Node::Server(Server(number)) if number <= servers => {}
        schema::Node::Client(_) => {}
        _ => return Err(Error::NoAddress(id, servers)),
    }

    // Nodes retry failed calls, so these mistakes would otherwise look like a hang.
    for address in addresses {
        let host = host_of(address).ok_or_else(|| Error::Address(address.clone()))?;
        if host_of(directory) == Some(host) {
            return Err(Error::Directory(directory.clone()));
        }
    }

    let directory = Path::new(directory);
    let disk = FileDisk::open(directory.join(id.to_string()))?;
    let recorder = create_trace(directory, id, &disk, servers)?;
    recorder.record(rules_event(rules), None, None);
    let host = RealHost::with_recorder(recorder.clone(), HostOptions::default())?;

    let run_node = async {
        let network = TcpNetwork::start(id, addresses).await?;
        let node = Node::start(host.clone(), Rc::new(disk), Rc::new(network), servers);
        if id.server().is_none() {
            client(node).await;
            return Ok(());
        }
        server(node.clone());
        // Run until killed. The host ends only if a library's task, such as Raft's, panics.
        host.ended().await;
        Err(Error::Panic(id))
    };
    record_with(move || Some(recorder.clone()), || labrpc::real::run(run_node))?
}

/// Returns the host of a single `HOST:PORT`. It is not resolved, because it may not exist yet.
fn host_of(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    let is_host = !host.is_empty() && !host.contains([',', ' ', '/']);
    (is_host && port.parse::<u16>().is_ok()).then_some(host)
}

/// Creates the trace file for this start of the node, and returns a recorder that writes to it.
fn create_trace(
    directory: &Path,
    id: schema::Node,
    disk: &FileDisk,
    servers: u8,
) -> Result<Recorder, Error> {
    let path = directory.join(format!("{id}-{}.jsonl", disk.incarnation()));
    // All processes of a run must write the same header.
    let header = header(RunId { name: "tcp".to_owned(), seed: 0 }, servers);
    let lines = File::create(&path)
        .and_then(|file| JsonLines::new(file, &header))
        .map_err(|error| Error::Trace(path.clone(), error))?;
    Ok(Recorder::new(Rc::new(TraceFile { lines, path }), id, disk.incarnation()))
}

/// Writes each record to a file at once, with the wall-clock time.
struct TraceFile {
    lines: JsonLines<File>,
    path: PathBuf,
}

impl Sink for TraceFile {
    fn now_ns(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO).as_nanos() as u64
    }

    fn take(&self, record: Record) {
        self.lines.write(&record);
        // Exit if the write fails. The protocol tolerates a crash, but a trace with a gap cannot be
        // judged.
        if let Err(error) = self.lines.finish() {
            eprintln!("error: {}", Error::Trace(self.path.clone(), error));
            std::process::exit(1);
        }
    }

    fn keeps(&self) -> bool {
        true
    }
}
