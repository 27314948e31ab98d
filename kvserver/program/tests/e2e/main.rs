//! Runs `kvserver` and `kv` the way users and service managers do: as processes, with files,
//! options, signals and sockets.

mod access;
#[cfg(unix)]
mod data_directory;
mod dev;
#[cfg(target_os = "linux")]
mod full_store;
mod join;
mod kv;
#[cfg(unix)]
mod raised_limits;
mod restore;
#[cfg(unix)]
mod settings;
#[path = "../program/support.rs"]
mod support;
mod tls;
mod traces;
#[cfg(unix)]
mod upgrade;
