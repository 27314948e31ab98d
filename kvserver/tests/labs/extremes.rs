//! Labs 1 and 3A with large values, large numbers and unusual cluster sizes. Labs 3B and 6 play the
//! same rows with their own kinds of disruption.

use crate::check::{check_value, ok};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::harness::{simulate, simulate_single_server};
use crate::repeats::{BOUNDARIES, Repeats, Store, THRESHOLDS, largest_request};
use crate::rows::first_failure;
use crate::setup::Setup;
use kvclient::Patience;
use scenario::{Run, Scenario, ScenarioResult};

/// The one way in which a row differs from an ordinary run.
#[derive(Clone, Copy)]
pub(crate) enum Extreme {
    Servers(u8),
    Bytes(usize),
    Boundary(u64),
}

impl Extreme {
    /// Plays a row for each of these cluster sizes, and for each threshold and boundary.
    pub(crate) fn play_all(sizes: &[u8], play: impl Fn(Extreme) -> Run) -> Run {
        let mut rows = Vec::from_iter(sizes.iter().copied().map(Extreme::Servers));
        rows.extend(THRESHOLDS.map(Extreme::Bytes));
        rows.extend(BOUNDARIES.map(Extreme::Boundary));
        first_failure(rows.into_iter().map(|row| (row.describe(), play(row))))
    }

    pub(crate) fn describe(self) -> String {
        match self {
            Extreme::Servers(1) => "With a single server".to_owned(),
            Extreme::Servers(count) => format!("With {count} servers"),
            Extreme::Bytes(bytes) => format!("With values of up to {} bytes", bytes + 1),
            Extreme::Boundary(boundary) => format!("With numbers around {boundary}"),
        }
    }

    /// Returns a setup with three servers, unless this row is about their number.
    pub(crate) fn setup(self, name: &'static str) -> Setup {
        match self {
            Extreme::Servers(count) => Setup::new(name, count),
            Extreme::Bytes(_) => Setup::new(name, 3),
            Extreme::Boundary(boundary) => {
                let (first_term, first_index) = (boundary - 2, boundary - 20);
                Setup { first_term, first_index, ..Setup::new(name, 3) }
            }
        }
    }

    /// Executes this row's requests, which can then be repeated.
    pub(crate) async fn execute<S: Store>(self, repeats: &mut Repeats<'_, S>) -> ScenarioResult {
        match self {
            Extreme::Servers(_) => repeats.execute_appends().await,
            Extreme::Bytes(bytes) => repeats.execute_large(bytes).await,
            Extreme::Boundary(boundary) => repeats.execute_around(boundary).await,
        }
    }

    /// Lets the student's client write and read a value of this row's size, and stops it.
    pub(crate) async fn use_client(self, mut client: Client) -> ScenarioResult {
        let value = match self {
            Extreme::Bytes(bytes) => largest_request(bytes),
            Extreme::Servers(_) | Extreme::Boundary(_) => "1",
        };
        ok("put k0", client.put("k0", value).await)?;
        check_value("get k0", &ok("get k0", client.get("k0").await)?, value)?;
        client.stop();
        Ok(())
    }
}

pub(crate) const LAB1: Scenario = Scenario {
    name: "lab1_14_extremes",
    part: "lab1",
    points: 0,
    sentence: "Writes with values of up to 1 MiB, and with IDs beyond 2^16 and 2^32, are repeated. \
               Each takes effect exactly once.",
    source: "Lab 1",
    rules: &["K5", "K6"],
    seeded: false,
    run: single_server,
};

fn single_server(seed: u64) -> Run {
    Extreme::play_all(&[], |row| {
        simulate_single_server(seed, Setup::new(LAB1.name, 1), async move |world| {
            let mut repeats = Repeats::new(&world);
            row.execute(&mut repeats).await?;
            repeats.repeat("After a later write").await?;
            repeats.finish().await?;
            row.use_client(world.client(Patience::default())).await
        })
    })
}

pub(crate) const LAB3A: Scenario = Scenario {
    name: "lab3a_43_extremes",
    part: "lab3a",
    points: 0,
    sentence: "Writes are repeated after crashes: in clusters of one to six servers, with values \
               of up to 1 MiB, and with terms, indexes and IDs beyond 2^16 and 2^32.",
    source: "§8",
    rules: &["K4", "K6"],
    seeded: false,
    run: replicated,
};

fn replicated(seed: u64) -> Run {
    Extreme::play_all(&[1, 2, 4, 6], |row| {
        simulate(seed, row.setup(LAB3A.name), async move |cluster| {
            cluster.await_ready().await?;
            let mut repeats = Repeats::new(&cluster);
            row.execute(&mut repeats).await?;

            // Gets come first, so that no write makes up for what a restart has missed.
            cluster.restart_all();
            let coordinator = cluster.await_coordinator(&cluster.all()).await?;
            repeats.check_values("After a restart that followed").await?;

            crash_minority(&cluster).await?;
            repeats.repeat("After crashes").await?;
            repeats.finish().await?;
            row.use_client(cluster.client(coordinator)).await
        })
    })
}

/// Crashes as many servers as the cluster tolerates, starting with the coordinator.
async fn crash_minority(cluster: &Cluster) -> ScenarioResult {
    let coordinator = cluster.await_coordinator(&cluster.all()).await?;
    let servers = [vec![coordinator], cluster.others(&[coordinator])].concat();
    let (minority, quorum) = servers.split_at((servers.len() - 1) / 2);
    for server in minority {
        cluster.crash(*server);
    }
    cluster.await_coordinator(quorum).await.map(drop)
}
