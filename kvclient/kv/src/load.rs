//! `kv load`: runs a load test and reports the results.

use crate::Failure;
use crate::output::{Output, is_stdout};
use crate::problems::Problems;
use crate::reads::{Pages, Selection};
use crate::requester::Requester;
use crate::show::{note, print};
use clap::Args;
use kv_cluster::protocol::Consistency;
use kv_load::{
    Http, KeyDistribution, Kind, Length, LoadError, Mix, Native, Plan, Report, Store, Workload,
};
use labrpc::context;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

#[derive(Args)]
pub(crate) struct Load {
    /// Number of clients. Each runs one operation at a time.
    #[arg(long, value_name = "COUNT", default_value_t = 64)]
    clients: usize,
    /// Total operations per second. Unlimited by default.
    #[arg(long, value_name = "COUNT")]
    rate: Option<f64>,
    /// Duration of the measurement.
    #[arg(long = "for", value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration)]
    time: Duration,
    /// Stop after this many operations instead of after a fixed time.
    #[arg(long, value_name = "COUNT", conflicts_with = "time")]
    operations: Option<u64>,
    /// Duration of the warm-up before the measurement.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Mix of operations, by weight: get, put, append, cas, delete.
    #[arg(long, value_name = "WEIGHTS", default_value = "get=1,put=1")]
    mix: Mix,
    /// Number of keys.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    keys: u64,
    /// Key distribution: `uniform` picks keys at random, `skewed` sends 80% of operations to 20% of
    /// the keys, `each` cycles through them in order.
    #[arg(long, value_name = "DISTRIBUTION", default_value = "uniform")]
    choice: KeyDistribution,
    /// Key prefix. Defaults to `load/`, plus a timestamp when recording a history, which requires
    /// unused keys.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Size of each value in bytes.
    #[arg(long, value_name = "COUNT", default_value_t = 128)]
    value_bytes: usize,
    /// Seed for the random operations. The same seed generates the same operations.
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    seed: u64,
    /// Number of client threads. One is enough for most clusters.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    threads: usize,
    /// Use the HTTP API, with one connection per client. It supports neither TLS nor logins.
    #[arg(long)]
    http: bool,
    /// Write a history of all operations to a file. To check it, run
    /// `cargo tracecheck linearizable FILE`.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Write the results as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write a chart of the results as SVG.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

impl Load {
    fn plan(&self) -> Plan {
        Plan {
            clients: self.clients,
            threads: self.threads,
            connect_timeout: None,
            rate: self.rate,
            warm_up: self.warm_up,
            length: self.operations.map_or(Length::Time(self.time), Length::Operations),
            work: Workload {
                mix: self.mix.clone(),
                keys: self.keys,
                choice: self.choice,
                prefix: self.key_prefix(),
                value_bytes: self.value_bytes,
                seed: self.seed,
            },
            history: self.history.as_deref().map(history_path),
        }
    }

    fn key_prefix(&self) -> String {
        if let Some(prefix) = &self.prefix {
            return prefix.clone();
        }
        if self.history.is_none() {
            return "load/".to_owned();
        }
        let unix_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        format!("load/{}/", unix_time.as_millis())
    }

    /// Prints a message, using standard error if the results go to standard output.
    fn print_message(&self, line: &str) -> Result<(), Failure> {
        let files = [&self.history, &self.json, &self.svg];
        if files.into_iter().flatten().any(|path| is_stdout(path)) {
            note!("{line}");
            return Ok(());
        }
        print(&format!("{line}\n"))
    }
}

/// Returns the file to open for a history. The load generator does not know that `-` means standard
/// output.
fn history_path(path: &Path) -> PathBuf {
    if cfg!(unix) && is_stdout(path) { PathBuf::from("/dev/stdout") } else { path.to_owned() }
}

/// In a history, reading a value from before the run would look like a violation.
async fn require_unused_keys(requester: &Requester, work: &Workload) -> Result<(), Failure> {
    let prefix = &work.prefix.as_str().into();
    let selection = Selection { prefix, consistency: Consistency::Strong, revision: None };
    let mut pages = Pages::new(requester, selection);
    // The run reports errors itself, and does not need the permission to list keys.
    while let Ok(Some(page)) = pages.next().await {
        for key in page.pairs.iter().map(|pair| String::from_utf8_lossy(&pair.key)) {
            let number = key.strip_prefix(&work.prefix).and_then(|rest| rest.parse::<u64>().ok());
            if number.is_some_and(|number| number < work.keys) {
                return Err(Failure::Usage(format!(
                    "cannot record a history: the key {key:?} already exists. Change or omit \
                     --prefix"
                )));
            }
        }
    }
    Ok(())
}

pub(crate) async fn main(requester: &Requester, load: &Load) -> Result<(), Failure> {
    let mut plan = load.plan();
    plan.check().map_err(|error| Failure::Usage(error.to_string()))?;
    if load.http && requester.options.tls.is_some() {
        let reason = "--http does not support TLS. Omit --http to use the native protocol";
        return Err(Failure::Usage(reason.to_owned()));
    }

    // Fail before the test if its results cannot be saved. Only an existing path can be a pipe,
    // which must not be opened twice.
    for path in [&load.json, &load.svg].into_iter().flatten().filter(|path| !path.exists()) {
        Output::create(path)?;
    }

    // The clients connect on other threads, within the time that is left.
    let deadline = requester.deadline_after(requester.timeout);
    requester.wait_for_leader().await?;
    plan.connect_timeout = Some(deadline - Instant::now());

    if load.history.is_some() && load.prefix.is_some() && load.mix != Mix::only(Kind::Put) {
        require_unused_keys(requester, &plan.work).await?;
    }

    let report = if load.http {
        let servers = http_addresses(requester).await?;
        run(load, &Http { servers, timeout: requester.timeout }, &plan)?
    } else {
        let servers =
            requester.cluster.nodes().iter().map(|(address, _)| address.clone()).collect();
        let options = requester.options.clone();
        let timeout = requester.timeout;
        // All clients on a thread share one connection to each server.
        let share = load.clients;
        run(load, &Native { servers, options, share, timeout }, &plan)?
    };

    write_report(load, &report)?;
    if report.operations == 0 {
        if load.http && requester.options.credentials.is_some() {
            let reason = "no operation succeeded. --http does not log in; omit it to do so";
            return Err(Failure::Cluster(reason.to_owned()));
        }
        return Err(Failure::Cluster("no operation succeeded".to_owned()));
    }
    Ok(())
}

/// Returns the addresses of the servers' HTTP APIs. There is at least one.
async fn http_addresses(requester: &Requester) -> Result<Vec<String>, Failure> {
    let status = requester.ask(async |node| node.status(context()).await.map(Ok)).await?;
    let addresses: Vec<String> =
        status.members.into_iter().filter_map(|member| member.http).collect();
    if addresses.is_empty() {
        return Err(Failure::Cluster("no server reports an address for its HTTP API".to_owned()));
    }
    Ok(addresses)
}

/// Prints the report, and writes it in each format that the user has asked for.
fn write_report(load: &Load, report: &Report) -> Result<(), Failure> {
    let mut problems = Problems::default();
    problems.check(load.print_message(&format!("\n{report}")));
    if let Some(path) = &load.json {
        let json = serde_json::to_string_pretty(report).expect("a report is serializable");
        problems.check(write(path, &(json + "\n")));
    }
    if let Some(path) = &load.svg {
        let svg = kv_load::draw(report).map_err(|error| Failure::Cluster(format!("{error:#}")));
        problems.check(svg.and_then(|svg| write(path, &svg)));
    }
    problems.finish()
}

fn run(load: &Load, store: &impl Store, plan: &Plan) -> Result<Report, Failure> {
    // The test and its files do not depend on these messages.
    let _ = load.print_message(&plan.summary());
    kv_load::run(store, plan, |second| drop(load.print_message(&second.to_string()))).map_err(
        |error| match error {
            LoadError::Plan(_) | LoadError::History { .. } => Failure::Usage(error.to_string()),
            LoadError::Connect(_) | LoadError::Thread(_) => Failure::Cluster(error.to_string()),
        },
    )
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let mut out = Output::create(path)?;
    out.write_all(text.as_bytes()).map_err(|error| out.write_error(&error))?;
    out.finish()
}
