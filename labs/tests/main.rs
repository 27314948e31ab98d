//! Tests of the command line and its components. They never build a package; `check-starter` covers that.

mod cli;
mod demo;
mod doctor;
mod explore;
mod fingerprint;
mod forbidden;
mod hint;
mod progress;
mod signatures;
mod suggest;
mod table;
mod watch;
