//! The clock, network, disk and trace that a student's server or client sees when it runs in its
//! own process, the *guest*. The simulation is in another process, so every call here only queues
//! an [`Action`] ([`act`]). The *proxy* in that process performs the actions later.
//!
//! The host never waits for the proxy. It therefore draws from its own copy of the node's random
//! streams, and reads its own copy of the disk.

use super::message::{Action, CompactEvent, Setup, unpack};
use super::tasks::{self, Wait, act};
use labrpc::{Disk, Host, LocalBoxFuture, Packet, Recorder, Sink, Wire};
use labrpc_sim::{Refused, Stream};
use std::cell::RefCell;
use std::io;
use std::ops::RangeInclusive;
use std::panic::Location;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Weak;
use std::task::Poll;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::world::Alarm;
use tracecheck_schema::{Record, Server, Trace, write_record};

/// Creates the host, and routes the code's calls to tokio through it.
pub(super) fn start(setup: Setup) -> Rc<dyn Host> {
    let Setup { position, is_recorded, stream_keys, records, last_written } = setup;
    let [draws, choices] = stream_keys.map(|key| RefCell::new(Stream::from_key(key)));
    let recorder = Recorder::new(Rc::new(GuestSink { is_recorded }), position.node, position.inc);
    let records = records.into_iter().map(|(number, record)| (number, record.into_vec())).collect();
    let disk = DiskCopy { records, last_written, pending_truncation: Truncation::default() };
    let disk = Rc::new(GuestDisk(Rc::new(RefCell::new(disk))));
    let host = Rc::new(GuestHost { recorder, disk, draws });
    tokio::world::enter(Some(Rc::new(GuestTokio { host: host.clone(), choices })));
    host
}

pub(super) fn dial(to: Server, service: &'static str) -> Rc<dyn Wire> {
    Rc::new(GuestWire { to, service })
}

struct GuestHost {
    recorder: Recorder,
    disk: Rc<dyn Disk>,
    /// The random stream for `Host::draw`.
    draws: RefCell<Stream>,
}

impl Host for GuestHost {
    fn now(&self) -> Duration {
        tasks::with(|tasks| tasks.now.get())
    }

    fn sleep_until(&self, until: Duration) -> LocalBoxFuture<'static, ()> {
        if until <= self.now() {
            return Box::pin(std::future::poll_fn(|_| Poll::Ready(())));
        }
        let mut wait = Wait::start(|id| Action::Sleep { id, until });
        // Like the simulation's sleep, this one can be polled again after it has completed.
        Box::pin(std::future::poll_fn(move |cx| Pin::new(&mut wait).poll(cx).map(drop)))
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        tasks::with(|tasks| tasks.wake(tasks.add_spawned(task)));
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.draws.borrow_mut().draw(range)
    }

    fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    fn disk(&self) -> Rc<dyn Disk> {
        self.disk.clone()
    }
}

/// Provides the timers, tasks and random choices of the kit's `tokio` replacement.
struct GuestTokio {
    host: Rc<GuestHost>,
    /// The random stream that picks a branch of `select!`.
    choices: RefCell<Stream>,
}

impl tokio::world::Node for GuestTokio {
    fn now(&self) -> Duration {
        self.host.now()
    }

    fn sleep_until(&self, until: Duration) -> LocalBoxFuture<'static, ()> {
        self.host.sleep_until(until)
    }

    fn set_alarm(&self, until: Duration, alarm: Weak<Alarm>) {
        tasks::with(|tasks| tasks.set_alarm(until, alarm));
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.host.spawn(task);
    }

    fn choose(&self, count: u32) -> u32 {
        self.choices.borrow_mut().draw(0..=u64::from(count.saturating_sub(1))) as u32
    }

    fn refuse(&self, call: Refused, location: &'static Location<'static>) {
        tasks::with(|tasks| {
            tasks.may_continue.set(false);
            if tasks.refused_call.get().is_none() {
                tasks.refused_call.set(Some((call, location)));
            }
        });
    }
}

/// Turns the records of the node's trace into actions.
struct GuestSink {
    is_recorded: bool,
}

impl Sink for GuestSink {
    fn now_ns(&self) -> u64 {
        // The proxy's recorder sets the time.
        0
    }

    fn take(&self, record: Record) {
        // Send `tracing` events as JSON, because their fields cannot be decoded from the compact
        // form.
        if record.event.action().trace() == Trace::Utrace {
            let mut line = Vec::new();
            write_record(&record, &mut line);
            act(Action::Traced(String::from_utf8_lossy(&line).into_owned()));
            return;
        }
        let Record { event, state, cause, .. } = record;
        act(Action::Record { event: CompactEvent(event), state, cause });
    }

    fn keeps(&self) -> bool {
        self.is_recorded
    }
}

/// A connection to one service on one server.
struct GuestWire {
    to: Server,
    service: &'static str,
}

impl Wire for GuestWire {
    fn call(
        &self,
        Packet { stamp, body, .. }: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let (to, service) = (self.to, self.service.to_owned());
        let wait = Wait::start(|id| Action::Call { id, to, service, stamp, body });
        Box::pin(async {
            let result = wait.await.expect("a call has a result");
            result.map(unpack).map_err(|error| RpcError::Server(error.0))
        })
    }
}

struct GuestDisk(Rc<RefCell<DiskCopy>>);

/// The guest's copy of the simulated disk. Every change is also sent to the proxy.
struct DiskCopy {
    /// The records on the disk, each with its number.
    records: Vec<(u64, Vec<u8>)>,
    last_written: u64,
    pending_truncation: Truncation,
}

/// Records numbered below `first_kept` are dropped once record `durable_at` is durable.
#[derive(Clone, Copy, Default)]
struct Truncation {
    first_kept: u64,
    durable_at: u64,
}

impl Disk for GuestDisk {
    fn write(&self, record: &[u8]) -> u64 {
        act(Action::Write(record.to_vec()));
        let disk = &mut *self.0.borrow_mut();
        disk.last_written += 1;
        disk.records.push((disk.last_written, record.to_vec()));
        disk.last_written
    }

    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        let disk = self.0.clone();
        let last_written = disk.borrow().last_written;
        let mut wait = Wait::start(Action::Sync);
        Box::pin(async move {
            (&mut wait).await;
            act(Action::Synced(wait.id()));
            // Apply the pending truncation if this sync has made it durable.
            let disk = &mut *disk.borrow_mut();
            let Truncation { first_kept, durable_at } = disk.pending_truncation;
            if last_written >= durable_at {
                disk.records.retain(|(number, _)| *number >= first_kept);
            }
            Ok(())
        })
    }

    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        Ok(self.0.borrow().records.clone())
    }

    fn forget_before(&self, number: u64) {
        act(Action::ForgetBefore(number));
        let disk = &mut *self.0.borrow_mut();
        disk.pending_truncation = Truncation { first_kept: number, durable_at: disk.last_written };
    }

    fn size(&self) -> u64 {
        self.0.borrow().records.iter().map(|(_, record)| record.len() as u64).sum()
    }
}
