//! Compatibility of servers and clients across two versions: a release and the current one.

mod migration;
mod mixed_versions;
mod users;
