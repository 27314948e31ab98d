//! Tests of `labrpc` itself: endpoints, TCP, trace files and the real host.

#[cfg(unix)]
mod atomic;
mod echo;
mod end;
mod jsonl;
mod peer;
mod real_disk;
mod real_host;
mod tcp_calls;
mod tcp_peers;
mod tcp_servers;
