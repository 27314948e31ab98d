//! Runs a Raft server as a process with the real clock, a real disk and TCP. It uses the same code
//! as the simulation.
//!
//! Standard input contains one command per line:
//! - `propose TEXT`; the response is `ok INDEX TERM`, `notleader sN`, or `notleader -` if no leader
//!   is known
//! - `state`; the response is `state TERM ROLE LEADER COMMIT`
//! - `stop`; end of input has the same effect
//!
//! The process prints a line `applied INDEX TEXT` for every command that is delivered. After a
//! restart, all commands are delivered again, because this service stores nothing.
//!
//! Each start creates a new trace file: `--trace t/s1` creates `t/s1-1.jsonl`, `t/s1-2.jsonl`, ….
//! Records are written immediately, so `kill -9` truncates at most the last line.

use anyhow::{Context, bail};
use clap::Parser;
use labrpc::real::{self, FileDisk, HostOptions, RealHost};
use labrpc::schema::{Header, RunId, SCHEMA};
use labrpc::tcp::{self, Connection, Listener};
use labrpc::{End, Host, JsonLines, Recorder, ServiceHandler};
use raft::core::{Config, Durability, Role, Server};
use raft::{Delivery, MAX_COMMAND_BYTES, ProposeError, Raft, RaftEnd, RaftRpc};
use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc;

/// Run one server of a Raft cluster
#[derive(Parser)]
struct Args {
    /// ID of this server: s1, s2, …
    #[arg(long, value_name = "SERVER")]
    me: Server,
    /// Address to listen on
    #[arg(long, value_name = "ADDRESS")]
    listen: String,
    /// ID and address of another server
    #[arg(long = "peer", value_name = "SERVER=ADDRESS", value_parser = parse_peer)]
    peers: Vec<(Server, String)>,
    /// Data directory; created if it does not exist
    #[arg(long, value_name = "FOLDER")]
    data: PathBuf,
    /// Path prefix for the trace file; `-INCARNATION.jsonl` is appended
    #[arg(long, value_name = "PREFIX")]
    trace: PathBuf,
    /// Name of the cluster in the trace
    #[arg(long, value_name = "NAME")]
    run: String,
    /// Start time of the cluster's run in nanoseconds since the Unix epoch; must be the same for
    /// all servers and incarnations
    #[arg(long, value_name = "NS")]
    started: u64,
}

fn parse_peer(text: &str) -> anyhow::Result<(Server, String)> {
    let (server, address) =
        text.split_once('=').context("invalid peer; expected SERVER=ADDRESS")?;
    Ok((server.parse()?, address.to_owned()))
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let disk = FileDisk::open(&args.data)?;
    let trace = trace_file(&args.trace, disk.incarnation());
    // If the file already exists, it holds the trace of another cluster with the same name.
    let file = labrpc::private::options().write(true).create_new(true).open(&trace);
    let file = file.with_context(|| format!("cannot create the trace {}", trace.display()))?;
    let lines = JsonLines::new(file, &header(&args)).context("cannot write the trace header")?;
    let result = lines.listen(|| real::run(serve(args, disk)))?;
    lines.finish().with_context(|| format!("the trace {} is incomplete", trace.display()))?;
    result
}

fn trace_file(prefix: &Path, incarnation: u32) -> PathBuf {
    let mut name = prefix.as_os_str().to_owned();
    name.push(format!("-{incarnation}.jsonl"));
    name.into()
}

fn servers(args: &Args) -> Vec<Server> {
    let mut servers: Vec<Server> =
        args.peers.iter().map(|(server, _)| *server).chain([args.me]).collect();
    servers.sort_unstable();
    servers.dedup();
    servers
}

fn header(args: &Args) -> Header {
    Header {
        schema: SCHEMA,
        run: RunId { name: args.run.clone(), seed: args.started },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        servers: servers(args),
        voters: servers(args),
        scripted: Vec::new(),
        durability: Durability::Real,
    }
}

/// Runs the server until it is asked to stop.
async fn serve(args: Args, disk: FileDisk) -> anyhow::Result<()> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let elapsed = since_1970.saturating_sub(Duration::from_nanos(args.started));
    let host = RealHost::new(args.me.into(), disk, HostOptions { elapsed, seed: None })?;
    let listener = Listener::bind(args.listen.as_str());
    let listener = listener.await.with_context(|| format!("cannot listen on {}", args.listen))?;
    let config = Config::new(servers(&args), Durability::Real);
    let recorder = host.recorder().clone();
    let peers = args.peers.iter().map(|(server, address)| (*server, connect(&recorder, address)));
    let raft = Raft::start(host.clone(), args.me, peers, config, Box::new(print_delivery))?;
    let last = Rc::new(move || recorder.last());
    let handler = ServiceHandler::new(args.me.into(), last, raft.service().serve());
    let server = tcp::serve(listener, handler);
    let mut commands = read_commands();
    loop {
        tokio::select! {
            message = host.ended() => bail!("the server failed: {}", message.unwrap_or_default()),
            command = commands.recv() => match command {
                Some(command) if command != "stop" => print_line(&execute_command(&raft, &command).await),
                _ => break,
            },
        }
    }
    // Nothing is recorded after this, so the file is complete.
    host.end();
    server.stop().await;
    Ok(())
}

fn connect(recorder: &Recorder, address: &str) -> RaftEnd {
    let me = recorder.node();
    let recorder = recorder.clone();
    let connection = Connection::new(address, tcp::Options::default());
    End::over_tcp(me, Rc::new(move || recorder.last()), connection)
}

/// Returns the lines of standard input. A separate thread reads them, because a read cannot be
/// cancelled.
fn read_commands() -> mpsc::UnboundedReceiver<String> {
    let (to, commands) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lock().lines() {
            let Ok(line) = line else { return };
            if to.send(line).is_err() {
                return;
            }
        }
    });
    commands
}

async fn execute_command(raft: &Raft, command: &str) -> String {
    match command.split_once(' ').unwrap_or((command, "")) {
        ("propose", text) if text.len() > MAX_COMMAND_BYTES => {
            format!("the command is {} bytes long; the maximum is {MAX_COMMAND_BYTES}", text.len())
        }
        ("propose", text) => match raft.propose(text.as_bytes().to_vec()).await {
            Ok((index, term)) => format!("ok {index} {term}"),
            Err(ProposeError::NotLeader(_)) => {
                format!("notleader {}", leader_name(raft))
            }
            Err(ProposeError::Gone) => "gone".to_owned(),
        },
        ("state", "") => describe_state(raft),
        _ => format!("unknown command `{command}`; known commands: propose TEXT, state, stop"),
    }
}

fn describe_state(raft: &Raft) -> String {
    let state = raft.state();
    let role = match state.role {
        Role::Follower => "follower",
        Role::PreCandidate => "preCandidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    format!("state {} {role} {} {}", state.term, leader_name(raft), state.commit_index)
}

fn leader_name(raft: &Raft) -> String {
    match raft.state().leader_id {
        Some(leader) => leader.to_string(),
        None => "-".to_owned(),
    }
}

fn print_delivery(delivery: Delivery) {
    match delivery {
        Delivery::Command { index, command, .. } => {
            print_line(&format!("applied {index} {}", String::from_utf8_lossy(&command)));
        }
        // This service takes no snapshots, but the disk may contain one from another service.
        Delivery::Snapshot(snap) => print_line(&format!("restored {}", snap.index)),
    }
}

/// Prints a line. Errors are ignored: if the reader has closed the output, the input will soon end
/// as well.
fn print_line(line: &str) {
    let _ = writeln!(io::stdout().lock(), "{line}");
}
