//! `kvserver dev`: runs a whole cluster in one terminal.
//!
//! Each server is a separate process, so it can be killed individually, and uses an ordinary
//! settings file. That file is in the data directory, next to an address list that `kv` uses to
//! find the servers.
//!
//! Invariants
//! - No server outlives this process. Each stops when its standard input is closed, which happens
//!   even if this process is killed.
//! - A server that exits is reported but not restarted.

use crate::log::print_line;
use crate::settings::{IDENTITY_FILE, environment};
use crate::{Failure, health, stop};
use std::env;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

pub(crate) struct Options {
    pub(crate) data: PathBuf,
    pub(crate) servers: u8,
    pub(crate) http: u16,
    pub(crate) peers: u16,
    pub(crate) etcd: u16,
    /// Whether each server writes a trace next to its data.
    pub(crate) trace: bool,
    /// The service for a new cluster.
    pub(crate) service: Option<kv_node::Service>,
    /// Additional options for every server.
    pub(crate) extra_args: Vec<String>,
}

impl Options {
    /// Returns whether to serve etcd clients. The lab service has no revisions, and users who
    /// configure the addresses themselves do not need the defaults.
    fn has_etcd(&self) -> bool {
        self.service != Some(kv_node::Service::Lab)
            && !self.extra_args.iter().any(|argument| argument.starts_with("--etcd-listen"))
    }

    /// Returns the additional options for a server.
    fn server_args(&self, id: u8, etcd_port: Option<u16>) -> Vec<String> {
        let mut args = Vec::new();
        if self.trace {
            let trace = self.data.join(format!("s{id}-trace"));
            args.extend(["--storage-trace".to_owned(), trace.display().to_string()]);
        }
        if let Some(service) = self.service {
            args.extend(["--service".to_owned(), service.to_string()]);
        }
        if let Some(port) = etcd_port {
            args.extend(["--etcd-listen".to_owned(), format!("127.0.0.1:{port}")]);
        }
        args.extend_from_slice(&self.extra_args);
        args
    }
}

/// The ports of the servers, in the order of their IDs.
struct Ports {
    http: Vec<u16>,
    peers: Vec<u16>,
    /// Empty if the servers get no default address for etcd clients.
    etcd: Vec<u16>,
}

impl Ports {
    /// Finds free ports, starting at those in the options.
    fn choose(options: &Options) -> Result<Ports, Failure> {
        let http = free_ports(options.http, options.servers, &[])?;
        let peers = free_ports(options.peers, options.servers, &http)?;
        let etcd = if options.has_etcd() {
            free_ports(options.etcd, options.servers, &[&http[..], &peers].concat())?
        } else {
            Vec::new()
        };
        Ok(Ports { http, peers, etcd })
    }

    fn etcd_port(&self, id: u8) -> Option<u16> {
        self.etcd.get(usize::from(id) - 1).copied()
    }
}

/// Settings that differ from server to server. The corresponding environment variables are not
/// passed on.
const PER_SERVER_SETTINGS: [&str; 15] = [
    "CONFIG",
    "ID",
    "CLUSTER_NAME",
    "CLUSTER_NODES",
    "CLUSTER_ADDRESS",
    "CLUSTER_TOKEN",
    "CLUSTER_LISTEN",
    "CLUSTER_JOIN",
    "CLUSTER_REPLACE",
    "STORAGE_DATA",
    "API_LISTEN",
    "API_ADDRESS",
    "HEALTH_LISTEN",
    "ETCD_LISTEN",
    "ETCD_ADDRESS",
];

/// Timeout for stopping the servers.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn main(options: &Options) -> Result<(), Failure> {
    // Every server would reject invalid variables, so check them first.
    environment::read(env::vars_os()).map_err(Failure::usage_errors)?;

    // Prepare the data directory.
    labrpc::private::create_dir_all(&options.data).map_err(|error| {
        Failure::failed(format!(
            "cannot create the data directory {}: {error}",
            options.data.display()
        ))
    })?;
    let _lock = lock(&options.data)?;
    let config = options.data.join("cluster.yaml");
    let servers_file = options.data.join("servers");
    check_server_count(options, &servers_file)?;
    let ports = Ports::choose(options)?;
    write_file(&config, cluster_config(&options.data, &ports))?;
    write_file(
        &servers_file,
        ports.peers.iter().map(|port| format!("127.0.0.1:{port}\n")).collect(),
    )?;

    // Handle signals before any server starts. If the receiver is gone, the program is already
    // exiting.
    let (sender, signals) = mpsc::channel();
    stop::on_signal(move || {
        let _ = sender.send(());
    });

    let mut servers = Vec::new();
    for id in 1..=options.servers {
        servers.push(Server::start(id, &config, options.server_args(id, ports.etcd_port(id)))?);
    }
    print_banner(options, &servers, &ports);
    announce_leader(kv_command(options, &ports), ports.http);

    let result = supervise(&mut servers, &signals, &config);
    stop_servers(servers, &signals);
    result
}

/// Checks that an existing cluster has as many servers as the options ask for.
fn check_server_count(options: &Options, servers_file: &Path) -> Result<(), Failure> {
    // A damaged file does not tell the number.
    let addresses = fs::read_to_string(servers_file).ok().filter(|text| text.ends_with('\n'));
    let previous_count = addresses.map(|addresses| addresses.lines().count());

    // A server that manages its certificates writes the same file. `dev` would serve its data
    // without TLS, while `kv` would still use the certificates.
    if previous_count.is_none_or(|count| count == 1)
        && options.data.join("tls").join(IDENTITY_FILE).exists()
    {
        return Err(Failure::usage(format!(
            "{} belongs to a server that manages its own certificates. Start it with `kvserver \
             run`, or choose another directory with --data",
            options.data.display()
        )));
    }
    if let Some(previous_count) = previous_count
        && previous_count != usize::from(options.servers)
    {
        return Err(Failure::usage(format!(
            "{} contains a cluster that was created with --servers {previous_count}. Use the same \
             number, or choose another directory with --data",
            options.data.display()
        )));
    }
    Ok(())
}

fn write_file(path: &Path, text: String) -> Result<(), Failure> {
    fs::write(path, text)
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}

/// Stops the servers, and waits until all their output has been printed.
fn stop_servers(mut servers: Vec<Server>, signals: &mpsc::Receiver<()>) {
    // Closing standard input stops a server.
    for server in &mut servers {
        drop(server.process.stdin.take());
    }

    // Kill the servers if they take too long, or after another signal.
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    while servers.iter_mut().any(Server::is_running) {
        let signaled_again = signals.recv_timeout(Duration::from_millis(20)).is_ok();
        if signaled_again || Instant::now() > deadline {
            // This fails for servers that have already exited.
            for server in &mut servers {
                let _ = server.process.kill();
            }
        }
    }

    for printer in servers.into_iter().flat_map(|server| server.output_threads) {
        drop(printer.join());
    }
}

/// Locks the data directory against other instances of `kvserver dev` while the file is open.
fn lock(data: &Path) -> Result<File, Failure> {
    let path = data.join("dev.lock");
    let to_failure =
        |error: io::Error| Failure::failed(format!("cannot lock {}: {error}", path.display()));
    let file =
        File::options().create(true).truncate(false).write(true).open(&path).map_err(to_failure)?;
    match fs4::FileExt::try_lock(&file) {
        Ok(()) => Ok(file),
        Err(fs4::TryLockError::WouldBlock) => Err(Failure::failed(format!(
            "another `kvserver dev` is running in {}. Stop it, or choose another directory with \
             --data",
            data.display()
        ))),
        Err(fs4::TryLockError::Error(error)) => Err(to_failure(error)),
    }
}

/// Reports each server that exits, until a signal arrives or none is left.
fn supervise(
    servers: &mut [Server],
    signals: &mpsc::Receiver<()>,
    config: &Path,
) -> Result<(), Failure> {
    loop {
        match signals.recv_timeout(Duration::from_millis(100)) {
            Ok(()) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        for server in servers.iter_mut().filter(|server| !server.exit_reported) {
            if let Ok(Some(status)) = server.process.try_wait() {
                server.exit_reported = true;
                let id = server.id;
                let program = invocation("kvserver");
                let config = quote(&config.to_string_lossy());
                let extra_args: String =
                    server.extra_args.iter().map(|option| format!(" {}", quote(option))).collect();
                print_line(&format!(
                    "s{id} exited ({status}). To restart it: {program} run --config {config} --id \
                     s{id}{extra_args}"
                ));
            }
        }
        if servers.iter().all(|server| server.exit_reported) {
            return Err(Failure::failed("all servers have exited"));
        }
    }
}

struct Server {
    id: u8,
    process: Child,
    /// The options that are not in the settings file.
    extra_args: Vec<String>,
    /// The threads that print the server's output.
    output_threads: [JoinHandle<()>; 2],
    /// Whether the exit has been reported.
    exit_reported: bool,
}

impl Server {
    fn start(id: u8, config: &Path, extra_args: Vec<String>) -> Result<Server, Failure> {
        let to_failure = |error| Failure::failed(format!("cannot start s{id}: {error}"));
        let mut command = Command::new(env::current_exe().map_err(to_failure)?);
        command
            .args(["run", "--until-stdin-closes", "--id"])
            .arg(format!("s{id}"))
            .arg("--config")
            .arg(config);
        command.args(&extra_args);
        for setting in PER_SERVER_SETTINGS {
            command.env_remove(format!("KVSERVER_{setting}"));
        }
        // Only this process receives Ctrl-C from the terminal. It then stops the servers.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

        let mut process = command.spawn().map_err(to_failure)?;
        let stdout = process.stdout.take();
        let stderr = process.stderr.take();
        let output_threads = [
            forward_output(id, stdout.expect("the stream is piped")),
            forward_output(id, stderr.expect("the stream is piped")),
        ];
        Ok(Server { id, process, extra_args, output_threads, exit_reported: false })
    }

    fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }
}

/// Prints a server's output, prefixed with its name.
fn forward_output(id: u8, output: impl Read + Send + 'static) -> JoinHandle<()> {
    thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            print_line(&format!("s{id} | {}", String::from_utf8_lossy(&line)));
        }
    })
}

/// Returns `count` free ports, searching upwards from `first`.
fn free_ports(first: u16, count: u8, reserved_ports: &[u16]) -> Result<Vec<u16>, Failure> {
    let is_free = |port: &u16| {
        !reserved_ports.contains(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()
    };
    let ports: Vec<u16> = (first..=u16::MAX).filter(is_free).take(count.into()).collect();
    if ports.len() < usize::from(count) {
        return Err(Failure::failed(format!(
            "cannot find {count} free ports, starting at port {first}"
        )));
    }
    Ok(ports)
}

/// Returns the cluster's settings file.
fn cluster_config(data: &Path, ports: &Ports) -> String {
    let mut text = "# Generated by `kvserver dev` at each start.\ncluster:\n  nodes:\n".to_owned();
    for (id, (peer, http)) in (1..).zip(ports.peers.iter().zip(&ports.http)) {
        text += &format!(
            "    - {{id: s{id}, address: \"127.0.0.1:{peer}\", http: \"127.0.0.1:{http}\"}}\n"
        );
    }
    // Single-quoted YAML strings can represent every path.
    let data = data.to_string_lossy().replace('\'', "''");
    text + &format!("storage:\n  data: '{data}'\n")
}

/// Returns the command that the user would type to run this program or `kv`.
fn invocation(name: &str) -> String {
    // Cargo sets this variable for the programs that it runs.
    if env::var_os("CARGO").is_some() {
        return format!("cargo {name}");
    }
    // If this program was started as `./kvserver`, the other one is `./kv`.
    let program_path = PathBuf::from(env::args_os().next().unwrap_or_default());
    quote(&program_path.with_file_name(name).to_string_lossy())
}

/// Quotes a word for a Unix shell, if necessary.
fn quote(word: &str) -> String {
    match shlex::try_quote(word) {
        Ok(quoted) if cfg!(unix) => quoted.into_owned(),
        _ => word.to_owned(),
    }
}

/// Returns the command with which `kv` reaches this cluster, and no other.
fn kv_command(options: &Options, ports: &Ports) -> String {
    let kv = invocation("kv");
    if options.data == Path::new("kv-data") && env::var_os("KV_SERVERS").is_none() {
        return kv;
    }
    let addresses: Vec<_> = ports.peers.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    format!("{kv} --servers {}", addresses.join(","))
}

fn print_banner(options: &Options, servers: &[Server], ports: &Ports) {
    let data = options.data.display();
    let count = if options.servers == 1 {
        "1 server".to_owned()
    } else {
        format!("{} servers", options.servers)
    };
    print_line(&format!("Started {count}. Data directory: {data}. Press Ctrl-C to stop."));

    for (server, (peer, http)) in servers.iter().zip(ports.peers.iter().zip(&ports.http)) {
        let id = server.id;
        let process = server.process.id();
        let etcd = match ports.etcd_port(id) {
            Some(port) => format!("  etcd clients: 127.0.0.1:{port}"),
            None => String::new(),
        };
        print_line(&format!(
            "  s{id}  http://127.0.0.1:{http}  servers and kv: 127.0.0.1:{peer}{etcd}  process \
             {process}"
        ));
    }

    let skips_ports = |ports: &[u16], first: u16| {
        ports.iter().zip(first..=u16::MAX).any(|(port, expected)| *port != expected)
    };
    if skips_ports(&ports.peers, options.peers)
        || skips_ports(&ports.http, options.http)
        || skips_ports(&ports.etcd, options.etcd)
    {
        print_line("Some ports were already in use, so different ones were chosen.");
    }
}

/// Prints example commands once a leader has been elected.
fn announce_leader(kv: String, http_ports: Vec<u16>) {
    // The thread runs until there is a leader or the program exits.
    thread::spawn(move || {
        let is_ready = |port: &&u16| {
            health::get(&format!("127.0.0.1:{port}"), "/readyz", None)
                .is_ok_and(|response| response.status == 200)
        };
        loop {
            if let Some(port) = http_ports.iter().find(is_ready) {
                return print_line(&format!(
                    "Ready. Try: {kv} put greeting hello, or: curl 127.0.0.1:{port}/kv/greeting"
                ));
            }
            thread::sleep(Duration::from_millis(50));
        }
    });
}
