//! Servers on separate hosts: each has a network namespace with one device, and a switch connects
//! them. The switch's rules simulate the network conditions.
//!
//! The servers use real TCP connections: the kernel retransmits lost packets, and a host that
//! disappears does not close its connections.
//!
//! Invariants
//! - The machine's own network is unchanged: no device, address or rule is added to it.
//! - Nothing is left behind, even if this process is killed: the namespaces are anonymous, so each
//!   disappears with its last process, together with its devices and rules.

use crate::conditions::{Conditions, NetworkConditions};
use nix::sched::{CloneFlags, setns, unshare};
use raftlab_cargo::Failure;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::process::{self, Command, Stdio};
use std::sync::Arc;
use std::thread;

/// The port that every server listens on within its host.
const PORT: u16 = 7000;
/// Burst size for a rate-limited connection: a few packets.
const BURST_BYTES: u32 = 6000;

/// The network namespace of one host.
#[derive(Clone)]
pub struct Host(Arc<File>);

impl Host {
    fn new() -> io::Result<Host> {
        // Entering a namespace affects the whole thread, and the calling thread must stay in its
        // original namespace.
        run_on_new_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            Ok(Host(Arc::new(File::open("/proc/thread-self/ns/net")?)))
        })
    }

    /// Moves this thread, and everything it starts from now on, to this host.
    pub(crate) fn enter(&self) -> io::Result<()> {
        Ok(setns(&*self.0, CloneFlags::CLONE_NEWNET)?)
    }

    /// Runs `task` on this host.
    pub fn run<T: Send>(&self, task: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        run_on_new_thread(|| self.enter().and_then(|()| task()))
    }

    /// Runs a program on this host with these commands as input.
    fn run_with_input(&self, program: &str, option: &str, commands: &str) -> io::Result<()> {
        let mut command = Command::new(program);
        command
            .args([option, "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = self
            .run(|| command.spawn())
            .map_err(|error| io::Error::other(format!("cannot start {program}: {error}")))?;
        // If the program exits without reading its input, its error output explains why.
        let written =
            child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(commands.as_bytes()));
        let output = child.wait_with_output()?;
        if output.status.success() {
            return written;
        }
        Err(io::Error::other(Failure::new(&command, output.status, &output.stderr)))
    }
}

/// Runs `task` in a separate thread.
fn run_on_new_thread<T: Send>(task: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| scope.spawn(task).join())
        .unwrap_or_else(|_| Err(io::Error::other("it panicked")))
}

/// Several hosts, and the switch between them.
pub(crate) struct Hosts {
    hosts: Vec<Host>,
    switch: Host,
}

impl Hosts {
    /// Creates `count` hosts.
    pub(crate) fn open(count: usize) -> io::Result<Hosts> {
        let switch = Host::new()?;
        switch.run_with_input(
            "ip",
            "-batch",
            "link add switch type bridge\nlink set switch up\n",
        )?;
        let host = |number: usize| {
            let host = Host::new()?;
            let address = ip(number);
            let netns = format!("/proc/{}/fd/{}", process::id(), host.0.as_raw_fd());
            let link_commands = format!(
                "link add h{number} type veth peer name wire netns {netns}\n\
                 link set h{number} master switch up\n"
            );
            switch.run_with_input("ip", "-batch", &link_commands)?;
            // Without the last line, the kernel would coalesce several packets, which would then be
            // lost together.
            let setup_commands = format!(
                "address add {address}/24 dev wire\n\
                 link set lo up\n\
                 link set wire up gso_max_segs 1\n"
            );
            host.run_with_input("ip", "-batch", &setup_commands).map(|()| host)
        };
        Ok(Hosts { hosts: (0..count).map(host).collect::<io::Result<_>>()?, switch })
    }

    pub(crate) fn host(&self, number: usize) -> Host {
        self.hosts[number].clone()
    }

    /// Returns the address of the server on this host.
    pub(crate) fn address(number: usize) -> SocketAddr {
        (ip(number), PORT).into()
    }

    /// Applies the current network conditions to all packets.
    pub(crate) fn apply_conditions(&self, conditions: &NetworkConditions) -> io::Result<()> {
        self.switch.run_with_input("nft", "--file", &rules(conditions, self.hosts.len()))
    }
}

fn ip(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, number as u8 + 1)
}

/// Returns the network conditions between the hosts as rules, which atomically replace all earlier
/// ones.
fn rules(conditions: &NetworkConditions, hosts: usize) -> String {
    let mut rules = "add table bridge conditions\n\
                     delete table bridge conditions\n\
                     add table bridge conditions\n\
                     add chain bridge conditions ways { type filter hook forward priority 0; }\n"
        .to_owned();
    let mut add_rule = |link: &str, lost: &str| {
        // Writing to a string cannot fail.
        let _ = writeln!(rules, "add rule bridge conditions ways {link} {lost} drop");
    };
    for (from, to) in (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to))) {
        let Conditions { cut, lost, bytes_per_second, .. } = conditions.current(from, to);
        let link = format!("iifname h{from} oifname h{to}");
        if cut {
            add_rule(&link, "");
        }
        if lost > 0 {
            add_rule(&link, &format!("numgen random mod 1000 < {lost}"));
        }
        if bytes_per_second > 0 {
            add_rule(
                &link,
                &format!(
                    "limit rate over {bytes_per_second} bytes/second burst {BURST_BYTES} bytes"
                ),
            );
        }
    }
    rules
}
