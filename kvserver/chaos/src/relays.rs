//! Proxies between the servers. Each direction from one server to another has its own relay and
//! port, which applies the network conditions.
//!
//! The relays carry TCP streams, so bytes are never lost or reordered: a simulated loss delays the
//! data and everything after it. A cut link is simply silent, even for servers that are trying to
//! connect.
//!
//! Invariant: bytes from one server to another are subject to the conditions for that direction,
//! regardless of which server opened the connection.

use crate::conditions::{Conditions, NetworkConditions};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::cell::RefCell;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener as Port};
use std::rc::Rc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until};

/// Maximum number of bytes per read.
const CHUNK_BYTES: usize = 16 << 10;
/// Maximum number of chunks in flight. Beyond that, the sender blocks, as it would on a real
/// connection.
const MAX_CHUNKS_IN_TRANSIT: usize = 256;
/// TCP's initial retransmission timeout, which doubles on each retry.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// After a cut is healed, TCP may wait up to this much longer, because of its retransmission
/// backoff.
const MAX_DELAY_AFTER_CUT: Duration = Duration::from_secs(1);

/// All active relays. Dropping them closes every port and connection.
pub(crate) struct Relays {
    /// For each pair of servers, the address that the first uses to reach the second.
    addresses: Vec<Vec<SocketAddr>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Relays {
    /// Opens relays between the servers at the given addresses.
    pub(crate) fn open(
        servers: &[SocketAddr],
        conditions: &NetworkConditions,
        seed: u64,
    ) -> io::Result<Relays> {
        let mut addresses = Vec::new();
        let mut ports = Vec::new();
        for from in 0..servers.len() {
            let mut row = Vec::new();
            for (to, server) in servers.iter().enumerate() {
                if from == to {
                    row.push(*server);
                    continue;
                }
                let port = Port::bind((Ipv4Addr::LOCALHOST, 0))?;
                port.set_nonblocking(true)?;
                row.push(port.local_addr()?);
                ports.push((
                    port,
                    *server,
                    conditions.subscribe(from, to),
                    conditions.subscribe(to, from),
                ));
            }
            addresses.push(row);
        }
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name("lines".to_owned()).spawn(move || {
            // If the runtime cannot start, there are no connections and the servers cannot elect a
            // leader, which the run reports.
            let _ = labrpc::real::run(async move {
                let random = Rc::new(RefCell::new(Pcg64Mcg::seed_from_u64(seed)));
                for (port, server, outbound, inbound) in ports {
                    spawn_local(accept_loop(port, server, outbound, inbound, random.clone()));
                }
                // An error means that the relays were dropped.
                let _ = stopped.await;
            });
        })?;
        Ok(Relays { addresses, stop: Some(stop), thread: Some(thread) })
    }

    /// Returns the address that server `from` uses to reach server `to`.
    pub(crate) fn address(&self, from: usize, to: usize) -> SocketAddr {
        self.addresses[from][to]
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // The panic message was already printed.
            let _ = thread.join();
        }
    }
}

type Random = Rc<RefCell<Pcg64Mcg>>;
type ConditionsReceiver = watch::Receiver<Conditions>;

/// Accepts one server's connections to another.
async fn accept_loop(
    port: Port,
    server: SocketAddr,
    outbound: ConditionsReceiver,
    inbound: ConditionsReceiver,
    random: Random,
) {
    let Ok(port) = TcpListener::from_std(port) else { return };
    loop {
        match port.accept().await {
            Ok((socket, _)) => {
                spawn_local(relay_connection(
                    socket,
                    server,
                    outbound.clone(),
                    inbound.clone(),
                    random.clone(),
                ));
            }
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
    }
}

async fn relay_connection(
    client: TcpStream,
    server: SocketAddr,
    mut outbound: ConditionsReceiver,
    mut inbound: ConditionsReceiver,
    random: Random,
) {
    // The TCP handshake is also subject to the network conditions.
    if wait_until_open(&mut outbound, &random).await.is_none()
        || wait_until_open(&mut inbound, &random).await.is_none()
    {
        return;
    }
    // Nothing is listening. The peer learns this when its connection closes.
    let Ok(to) = TcpStream::connect(server).await else { return };
    // Disable Nagle's algorithm. If this fails, small messages are merely slower.
    let _ = (client.set_nodelay(true), to.set_nodelay(true));
    let (from_reader, from_writer) = client.into_split();
    let (to_reader, to_writer) = to.into_split();
    spawn_local(forward(from_reader, to_writer, outbound, random.clone()));
    forward(to_reader, from_writer, inbound, random).await;
}

/// Waits until a direction is open. Returns `None` if the run has ended. After a cut, there is an
/// extra delay, because TCP retries only periodically.
async fn wait_until_open(link: &mut ConditionsReceiver, random: &Random) -> Option<()> {
    let start = Instant::now();
    if link
        .wait_for(|conditions| !conditions.cut)
        .await
        .ok()
        .is_some_and(|_| start.elapsed() < RETRANSMISSION_TIMEOUT)
    {
        return Some(());
    }
    let max_delay_ms = start.elapsed().min(MAX_DELAY_AFTER_CUT).as_millis() as u64;
    let wait = random.borrow_mut().random_range(0..=max_delay_ms);
    sleep(Duration::from_millis(wait)).await;
    link.has_changed().ok().map(|_| ())
}

/// Relays bytes in one direction until one side closes the connection.
async fn forward(
    mut reader: OwnedReadHalf,
    mut writer: OwnedWriteHalf,
    mut link: ConditionsReceiver,
    random: Random,
) {
    let (sender, mut in_transit) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_CHUNKS_IN_TRANSIT);
    let read_loop = async move {
        let mut chunk = vec![0; CHUNK_BYTES];
        // EOF is delayed along with the data, because the channel closes only after the last chunk.
        while let Ok(count @ 1..) = reader.read(&mut chunk).await {
            if sender.send((Instant::now(), chunk[..count].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let write_loop = async move {
        // When the connection will be idle again.
        let mut idle_at = Instant::now();
        while let Some((sent_at, chunk)) = in_transit.recv().await {
            let conditions = *link.borrow();
            let due = (sent_at + chunk_delay(&conditions, &random)).max(idle_at);
            idle_at = due + transmission_time(chunk.len(), conditions.bytes_per_second);
            sleep_until(idle_at).await;
            if wait_until_open(&mut link, &random).await.is_none()
                || writer.write_all(&chunk).await.is_err()
            {
                return;
            }
        }
        if wait_until_open(&mut link, &random).await.is_some() {
            // The socket may already be closed.
            let _ = writer.shutdown().await;
        }
    };
    tokio::join!(read_loop, write_loop);
}

/// Returns the delay of a chunk, including retransmissions.
fn chunk_delay(conditions: &Conditions, random: &Random) -> Duration {
    let mut random = random.borrow_mut();
    let jitter = conditions.jitter.as_micros() as u64;
    let mut delay = conditions.delay + Duration::from_micros(random.random_range(0..=jitter));
    let mut backoff = RETRANSMISSION_TIMEOUT;
    while random.random_range(0..1000) < conditions.lost && backoff < 8 * RETRANSMISSION_TIMEOUT {
        delay += backoff;
        backoff *= 2;
    }
    delay
}

/// Returns the transmission time for this many bytes.
fn transmission_time(bytes: usize, bytes_per_second: u32) -> Duration {
    if bytes_per_second == 0 {
        return Duration::ZERO;
    }
    Duration::from_secs_f64(bytes as f64 / f64::from(bytes_per_second))
}
