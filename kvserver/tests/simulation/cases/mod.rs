//! Scenarios with one fixed story each. A case is an async function that receives its `Servers`,
//! and a line in its module's `CASES`.

/// Returns the scenario `store_<function>`. The cluster's initial members are s1 to `size`, which
/// are not yet running.
macro_rules! case {
    ($size:literal, $function:ident) => {{
        const NAME: &str = concat!("store_", stringify!($function));
        scenario::Scenario {
            name: NAME,
            part: "store",
            sentence: "The servers behave as the name of the case says.",
            source: "the operators' manual",
            points: 0,
            rules: &[],
            seeded: false,
            run: |seed| {
                crate::cases::run(NAME, seed, $size, |servers| Box::pin($function(servers)))
            },
        }
    }};
}

mod basics;
mod bursts;
mod certificates;
mod connections;
mod copies;
mod deadlines;
mod etcd;
mod full;
mod leases;
mod limits;
mod lost;
mod lost_replies;
mod members;
mod metrics;
mod migration;
mod requests;
mod restored;
mod revocation;
mod rights;
mod servers;
mod services;
mod slow_disks;
mod users;
mod watches;

use crate::world::simulate;
use futures::future::LocalBoxFuture;
use scenario::{Run, Scenario};
use servers::{Servers, wait_until};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn scenarios() -> Vec<Scenario> {
    [
        basics::CASES,
        bursts::CASES,
        &etcd::cases(),
        certificates::CASES,
        connections::CASES,
        copies::CASES,
        deadlines::CASES,
        full::CASES,
        leases::CASES,
        limits::CASES,
        lost::CASES,
        lost_replies::CASES,
        members::CASES,
        metrics::CASES,
        migration::CASES,
        restored::CASES,
        revocation::CASES,
        rights::CASES,
        services::CASES,
        slow_disks::CASES,
        users::CASES,
        watches::CASES,
    ]
    .concat()
}

fn run(name: &str, seed: u64, size: u8, case: fn(&Servers) -> LocalBoxFuture<'_, ()>) -> Run {
    simulate(name, seed, size, async move |world| {
        tokio::time::timeout(TIMEOUT, case(&Servers::new(world, size)))
            .await
            .expect("the case timed out");
        Ok(())
    })
}
