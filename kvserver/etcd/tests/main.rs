//! Tests the etcd protocol from a client's perspective.

#[path = "main/calls.rs"]
mod calls;
#[path = "main/client.rs"]
mod client;
#[path = "main/documented.rs"]
mod documented;
#[path = "main/etcd.rs"]
mod etcd;
#[path = "main/random.rs"]
mod random;
#[path = "main/server.rs"]
mod server;
#[path = "main/watches.rs"]
mod watches;
