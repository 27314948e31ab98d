//! Tests the log under crashes, bit rot and full disks, and on real files.

mod crash;
mod faults;
mod format;
mod real;
mod rot;
mod server;
