//! Tests the log on disks that crash, decay and fill up, and on real files.

mod crash;
mod disk;
mod faults;
mod format;
mod real;
mod rot;
mod server;
