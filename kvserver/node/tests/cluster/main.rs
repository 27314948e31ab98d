//! Tests with real servers, for what the simulation (`kvserver/tests/simulation`) cannot see:
//! sockets, HTTP/1, real files, and etcd itself.

mod etcd;
mod files;
mod load;
mod sockets;
mod traces;
