//! Tests with real servers, for what the simulation (`kvserver/simulation`) cannot see: sockets,
//! HTTP/1, real files, and etcd itself.

mod etcd;
mod files;
mod sockets;
mod traces;
