//! Tests that run real servers in-process. They are built as a single binary so they can run in parallel, since most of
//! them spend their time waiting for elections.

mod basics;
mod copies;
mod etcd;
mod lost;
mod members;
mod migration;
mod restored;
mod rights;
mod services;
mod three;
mod traces;
