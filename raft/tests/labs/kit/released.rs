//! Checks that a data directory written by a released `raft-node` still opens with all its entries.

use super::processes;
use anyhow::{Context, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;

/// The files that commit 1a2b497 wrote for five commands, at indexes 2 to 6 in term 1.
const FILES: [(&str, &[u8]); 2] = [
    ("incarnation", include_bytes!("released/incarnation")),
    ("journal", include_bytes!("released/journal")),
];

pub(super) fn data_directory_opens() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    for (name, bytes) in FILES {
        std::fs::write(folder.path().join(name), bytes)?;
    }
    let traces = tempfile::tempdir()?;
    let mut command = Command::new(processes::program()?);
    command.args([
        "--me",
        "s1",
        "--listen",
        "127.0.0.1:0",
        "--run",
        "released",
        "--started",
        "0",
        "--data",
    ]);
    command.arg(folder.path()).arg("--trace").arg(traces.path().join("s1"));
    // The server exits at EOF on stdin, so keep stdin open until the server is killed.
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (sender, lines) = channel();
    let output = BufReader::new(server.stdout.take().context("the server has no standard output")?);
    std::thread::spawn(move || {
        output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let applied: Vec<String> =
        (0..5).map_while(|_| lines.recv_timeout(processes::TIMEOUT).ok()).collect();
    server.kill().and_then(|()| server.wait())?;
    let expected: Vec<String> =
        (1..=5).map(|number| format!("applied {} entry {number}", number + 1)).collect();
    ensure!(applied == expected, "the server applied {applied:?}");
    Ok(())
}
