//! The network and the disks on which faults act.

use chaos::{Conditions, Network, SmallDisk, unshare_mounts};
use std::fs;
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

pub(crate) fn partitioned_hosts_are_unreachable_until_the_fault_ends() {
    let network = Network::open(2, true, 0).unwrap_or_else(|error| {
        testkit::missing(format!("separate hosts need root, `ip` and `nft`: {error}"))
    });
    let host = |number| network.host(number).expect("a host");
    let address = network.servers[0];
    let _listener = host(0).run(|| TcpListener::bind(address)).expect("it has the port to itself");
    let connect =
        || host(1).run(|| TcpStream::connect_timeout(&address, Duration::from_millis(500)));
    connect().expect("the server is reachable");
    let cut = Conditions { cut: true, ..Conditions::default() };
    network.begin(1, vec![(0, 1)], cut).expect("rules can be set");
    connect().expect_err("the answer is lost");
    network.end(1).expect("rules can be set");
    connect().expect("the server is reachable again");
}

/// Runs on a separate thread, so that the test binary's other threads keep their usual mounts.
pub(crate) fn a_full_disk_has_space_again_after_it_is_cleared() {
    let thread = std::thread::spawn(|| {
        if unshare_mounts().is_err() {
            testkit::missing("only root can mount file systems");
        }
        let folder = tempfile::tempdir().expect("a folder");
        let disk = folder.path().join("s1");
        let small_disk = SmallDisk::new(&disk).expect("it is mounted");
        small_disk.fill().expect("it can be filled");
        let error = fs::write(disk.join("more"), vec![1; 1 << 20]).expect_err("the disk is full");
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        small_disk.clear().expect("space can be freed");
        fs::write(disk.join("more"), vec![1; 1 << 20]).expect("there is space again");
        drop(small_disk);
        assert_eq!(fs::read(disk.join("more")).expect("it was preserved").len(), 1 << 20);
    });
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}
