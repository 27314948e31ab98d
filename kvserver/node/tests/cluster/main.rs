//! Tests with real servers in this process. They form a single binary so that they can run in parallel: most of them
//! spend their time waiting for elections.

mod basics;
mod copies;
mod etcd;
mod lost;
mod members;
mod migration;
mod restored;
mod services;
mod three;
