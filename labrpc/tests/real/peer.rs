//! Peers that do not implement the protocol: a relay that counts connections, and sockets that
//! misbehave.

use super::echo::any_port;
use real_tokio::net::{TcpListener, TcpStream};
use real_tokio::task::spawn_local;
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

/// What a peer does with a connection.
#[derive(Clone, Copy)]
pub(super) enum Peer {
    /// Forwards everything, in both directions.
    Relay(SocketAddr),
    /// Keeps the connection open and sends nothing.
    Mute,
    /// Closes the connection.
    HangUp,
}

impl Peer {
    /// Starts the peer. Returns its address, and the number of connections that it has accepted.
    pub(super) async fn start(self) -> (SocketAddr, Rc<Cell<u32>>) {
        let listener = TcpListener::bind(any_port()).await.expect("a port is free");
        let address = listener.local_addr().expect("the socket is listening");
        let accepted = Rc::new(Cell::new(0));
        let counter = accepted.clone();
        spawn_local(async move {
            let mut silent_sockets = Vec::new();
            loop {
                let (mut socket, _) = listener.accept().await.expect("a test opens few sockets");
                counter.set(counter.get() + 1);
                match self {
                    Peer::Relay(to) => {
                        spawn_local(async move {
                            let mut server =
                                TcpStream::connect(to).await.expect("the server is running");
                            // An error ends the relay; the test sees it on its own sockets.
                            let _ =
                                real_tokio::io::copy_bidirectional(&mut socket, &mut server).await;
                        });
                    }
                    Peer::Mute => silent_sockets.push(socket),
                    Peer::HangUp => drop(socket),
                }
            }
        });
        (address, accepted)
    }
}
