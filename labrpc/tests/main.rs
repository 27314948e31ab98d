//! The tests of `labrpc` and `labrpc-sim`. They are a separate package because a profile applies to
//! a package's tests too, and optimising these would take longer than running them.

mod real;
mod sim;
