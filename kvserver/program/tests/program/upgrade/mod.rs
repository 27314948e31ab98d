//! Compatibility of servers and clients across two versions: a release and the current one.

#[cfg(unix)]
mod migration;
#[cfg(unix)]
mod mixed_versions;
mod names;
#[cfg(unix)]
mod users;
mod wire_format;
