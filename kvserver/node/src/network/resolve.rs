//! Resolves host names.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::thread;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Returns the addresses of a host name.
pub(crate) async fn resolve(place: String) -> io::Result<Vec<SocketAddr>> {
    match place.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => run_blocking(move || place.to_socket_addrs().map(Iterator::collect)).await,
    }
}

/// Whether two addresses lead to the same socket, however they are spelled. A name that does not resolve in time equals
/// only itself.
pub(crate) async fn is_same_address(one: &str, other: &str) -> bool {
    const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
    let lookup = async |address: &str| {
        timeout(LOOKUP_TIMEOUT, resolve(address.to_owned()))
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default()
    };
    one.eq_ignore_ascii_case(other) || {
        let (ones, others) = tokio::join!(lookup(one), lookup(other));
        ones.iter().any(|socket| others.contains(socket))
    }
}

/// Runs a blocking system call on a dedicated thread. The runtime waits for its own blocking threads at shutdown, which
/// would delay stopping the server.
async fn run_blocking<T: Send + 'static>(
    ask: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (told, hears) = oneshot::channel();
    thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        // Sending fails if the caller has given up.
        let _ = told.send(ask());
    })?;
    hears.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::{resolve, run_blocking};
    use std::io;
    use std::sync::mpsc;

    #[test]
    fn a_server_stops_while_a_name_is_being_resolved() {
        let (answer, waits) = mpsc::channel::<()>();
        labrpc::real::run(async {
            tokio::select! {
                biased;
                _ = run_blocking(move || waits.recv().map_err(io::Error::other)) => panic!("the call must not have \
                    returned yet"),
                () = tokio::task::yield_now() => {}
            }
        })
        .expect("the runtime starts");
        // Unblocks the call.
        drop(answer);
    }

    #[test]
    fn names_and_addresses_are_resolved() {
        for place in ["127.0.0.1:7001", "localhost:7001"] {
            let found = labrpc::real::run(resolve(place.to_owned()))
                .expect("the runtime starts")
                .expect("the host name is known");
            assert!(
                found.iter().all(|one| one.ip().is_loopback() && one.port() == 7001) && !found.is_empty()
            );
        }
        let wrong = labrpc::real::run(resolve("no port".to_owned())).expect("the runtime starts");
        assert!(wrong.is_err());
    }
}
