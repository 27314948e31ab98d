//! `kv service`: service discovery with leases.

use crate::Failure;
use crate::leased_command;
use crate::problems::{Problems, prefixed};
use crate::registration::Registration;
use crate::requester::Requester;
use crate::show::{confirm, escape_line, is_closed, print, print_json};
use clap::{Args, Subcommand};
use futures::{StreamExt, stream};
use kv_cluster::NodeClient;
use kv_cluster::lease::with_lease;
use kv_cluster::protocol::{Consistency, Events, NodeError};
use kv_cluster::services::{self, key, keys, parse_key, validate_name};
use kv_store::{Done, Event, Keys, LeaseId, Pair, Read, Revision};
use labrpc::context;
use serde_json::json;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// How many leases are renewed at once.
const CONCURRENT_RENEWALS: usize = 64;

#[derive(Subcommand)]
pub(crate) enum ServiceCommand {
    /// Register a service while a command runs, or until Ctrl-C.
    Run {
        /// Name of the service.
        #[arg(value_parser = validate_name)]
        name: String,
        /// Address of the service.
        address: String,
        /// Time until the service is deregistered if this machine fails.
        #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = clap::value_parser!(u32).range(3..))]
        ttl: u32,
        /// The command to run.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Register addresses for a service until they expire or are deregistered.
    Register {
        #[command(flatten)]
        addresses: Addresses,
        /// Time until the registration expires unless it is renewed.
        #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = clap::value_parser!(u32).range(1..))]
        ttl: u32,
    },
    /// Renew registered addresses once.
    Renew(Addresses),
    /// Deregister addresses.
    Deregister(Addresses),
    /// List service addresses. Fails if the named service has none.
    List {
        /// Name of the service. Defaults to all services.
        #[arg(value_parser = validate_name)]
        name: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print all registered addresses, and then each change.
    Watch {
        /// Name of the service. Defaults to all services.
        #[arg(value_parser = validate_name)]
        name: Option<String>,
    },
}

/// Addresses of one service.
#[derive(Args)]
pub(crate) struct Addresses {
    /// Name of the service.
    #[arg(value_parser = validate_name)]
    name: String,
    /// Addresses of the service.
    #[arg(required = true)]
    addresses: Vec<String>,
}

/// Returns the registered addresses among these keys, and the revision of the read.
async fn read_registrations(
    requester: &Requester,
    keys: Keys,
    consistency: Consistency,
) -> Result<(Revision, Vec<Pair>), Failure> {
    let answer = requester.find(&Read::of(keys), consistency).await?;
    let Done::Read(result) = answer.done else { unreachable!("a read returns pairs") };
    Ok((answer.revision, result.pairs))
}

/// Returns the lease of an address, if it is registered and can be read.
async fn lease_of(requester: &Requester, name: &str, address: &str) -> Option<LeaseId> {
    let key = Keys::One(key(name, address).as_str().into());
    let (_, pairs) = read_registrations(requester, key, Consistency::Strong).await.ok()?;
    Some(pairs.first()?.lease)
}

/// Registers addresses, and returns the revision of the last write.
async fn register(
    requester: &Requester,
    name: &str,
    addresses: &[String],
    lease: LeaseId,
) -> Result<Revision, Failure> {
    let mut revision = 0;
    for command in services::register(name, addresses, lease) {
        revision = requester.execute(&command).await?.revision;
    }
    Ok(revision)
}

/// Registers all addresses that the cluster accepts.
async fn register_all(
    requester: &Requester,
    Addresses { name, addresses }: &Addresses,
    ttl: u32,
) -> Result<(), Failure> {
    let lease = requester.grant(ttl).await?;
    match register(requester, name, addresses, lease).await {
        // One address that is refused fails the whole transaction.
        Err(Failure::Usage(_)) if addresses.len() > 1 => {
            let register_one = async |address: &String| {
                register(requester, name, std::slice::from_ref(address), lease).await.map(drop)
            };
            Problems::for_each(addresses, register_one).await
        }
        result => result.map(drop),
    }
}

async fn renew(
    requester: &Requester,
    Addresses { name, addresses }: &Addresses,
) -> Result<(), Failure> {
    // Group the addresses by lease. Those that were registered together share one.
    let (_, pairs) = read_registrations(requester, keys(Some(name)), Consistency::Strong).await?;
    let mut missing = Vec::new();
    let mut leases: BTreeMap<LeaseId, Vec<&str>> = BTreeMap::new();
    for address in addresses {
        let key = key(name, address);
        match pairs.iter().find(|pair| *pair.key == *key.as_bytes()) {
            Some(pair) => leases.entry(pair.lease).or_default().push(address),
            None => missing.push(address.as_str()),
        }
    }

    // Use one request for each lease, because it fails as a whole if a permission is missing.
    let renewals = stream::iter(leases.keys().map(|lease| requester.renew(*lease)));
    let results: Vec<_> = renewals.buffered(CONCURRENT_RENEWALS).collect().await;
    let mut problems = Problems::default();
    let mut seconds_left = Vec::new();
    for (addresses, result) in leases.values().zip(results) {
        if let Err(Failure::No(_)) = result {
            // The lease has expired since the read.
            missing.extend(addresses);
            continue;
        }
        let subject = format!("{}: ", addresses.join(", "));
        seconds_left.extend(problems.check(result.map_err(|error| prefixed(error, &subject))));
    }

    if let Some(seconds) = seconds_left.iter().min() {
        confirm(&format!("{seconds} s\n"));
    }
    if !missing.is_empty() {
        problems.add(Failure::No(services::not_registered_message(name, &missing.join(", "))));
    }
    problems.finish()
}

async fn deregister(
    requester: &Requester,
    Addresses { name, addresses }: &Addresses,
) -> Result<(), Failure> {
    // An address that is named twice would be missing the second time.
    let addresses = Vec::from_iter(BTreeSet::from_iter(addresses.iter().cloned()));
    let missing = RefCell::new(Vec::new());
    let deregister_one = async |address: &String| {
        if !deregister_address(requester, name, address).await? {
            missing.borrow_mut().push(address.clone());
        }
        Ok(())
    };
    let mut problems = Problems::default();
    problems.check(Problems::for_each(&addresses, deregister_one).await);

    let missing = missing.into_inner();
    if !missing.is_empty() {
        problems.add(Failure::No(format!("{name} was not registered at {}", missing.join(", "))));
    }
    problems.finish()
}

/// Returns whether the address was registered.
async fn deregister_address(
    requester: &Requester,
    name: &str,
    address: &str,
) -> Result<bool, Failure> {
    let announce = async |node: &NodeClient| {
        let announcement = services::announce_deregistration(name, address);
        Ok(match node.execute(context(), announcement).await? {
            // A full store still accepts the deletion, and a denial should name the deletion.
            Ok(_) | Err(NodeError::NoSpace | NodeError::Auth(_)) => Ok(()),
            Err(error) => Err(error),
        })
    };
    requester.ask(announce).await?;

    let answer = requester.execute(&services::deregister(name, address)).await?;
    Ok(answer.done != Done::Delete(0, Vec::new()))
}

async fn list(
    requester: &Requester,
    name: Option<&str>,
    consistency: Consistency,
    as_json: bool,
) -> Result<(), Failure> {
    let (_, pairs) = read_registrations(requester, keys(name), consistency).await?;
    for (service, address) in pairs.iter().filter_map(|pair| parse_key(&pair.key)) {
        if as_json {
            print_json(&json!({"name": service, "address": address}))?;
        } else {
            print(&format!("{}\t{}\n", escape_line(&service), escape_line(&address)))?;
        }
    }
    if pairs.is_empty()
        && let Some(name) = name
    {
        return Err(Failure::No(format!("{name} has no registered addresses")));
    }
    Ok(())
}

/// Prints that the address which a key represents has gone up or down.
fn print_change(event: &str, key: &[u8]) -> Result<(), Failure> {
    let Some((name, address)) = parse_key(key) else { return Ok(()) };
    print(&format!("{event}\t{}\t{}\n", escape_line(&name), escape_line(&address)))
}

/// Prints the registered addresses, and then each change.
async fn watch(requester: &Requester, name: Option<&str>) -> Result<(), Failure> {
    let (revision, pairs) = read_registrations(requester, keys(name), Consistency::Strong).await?;
    for pair in &pairs {
        print_change("up", &pair.key)?;
    }

    let mut from = revision + 1;
    while !is_closed() {
        let Events { events, next } = requester.next_events(&keys(name), from).await?;
        from = next;
        for event in &events {
            match event {
                Event::Put(pair, None) => print_change("up", &pair.key)?,
                // The same address was registered again.
                Event::Put(_, Some(_)) => {}
                Event::Delete(key, ..) => print_change("down", key)?,
            }
        }
    }
    Ok(())
}

/// Runs a subcommand. Returns the exit code of the child program, if there is one.
pub(crate) async fn main(
    requester: &Requester,
    command: ServiceCommand,
    consistency: Consistency,
) -> Result<Option<i32>, Failure> {
    match command {
        ServiceCommand::Run { name, address, ttl, command } => {
            let stop = leased_command::stop_signal()?;
            let subject = format!("the registration of {name:?}");
            return with_lease(requester, &subject, ttl, async |lease| {
                let addresses = std::slice::from_ref(&address);
                let previous = lease_of(requester, &name, &address).await;
                let revision = register(requester, &name, addresses, lease.id).await?;
                requester.holds_lease.set(true);
                let key = key(&name, &address).as_str().into();
                let registration =
                    Registration { requester, key, address: &address, lease: lease.id };
                let code = tokio::select! {
                    code = leased_command::run(lease, &stop, &command, &[]) => code,
                    never = registration.keep(revision) => never,
                };

                if let Some(previous) = previous {
                    registration.hand_back(previous).await;
                }
                code
            })
            .await;
        }
        ServiceCommand::Register { addresses, ttl } => {
            register_all(requester, &addresses, ttl).await?
        }
        ServiceCommand::Renew(addresses) => renew(requester, &addresses).await?,
        ServiceCommand::Deregister(addresses) => deregister(requester, &addresses).await?,
        ServiceCommand::List { name, json } => {
            list(requester, name.as_deref(), consistency, json).await?
        }
        ServiceCommand::Watch { name } => watch(requester, name.as_deref()).await?,
    }
    Ok(None)
}
