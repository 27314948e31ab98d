//! Compatibility of servers and clients across two versions: commit 780dd1a and the current one.

#[cfg(unix)]
mod migration;
#[cfg(unix)]
mod mixed_versions;
mod names;
mod wire_format;
