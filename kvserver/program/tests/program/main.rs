//! Runs the program the way users and service managers do: as a process, with files, options,
//! signals and sockets.

mod access;
mod dev;
mod join;
mod operators;
mod reference;
mod restore;
mod settings;
mod single;
mod tls;
mod upgrade;

use std::process::{Command, Output};

/// Returns a command with these options that does not inherit settings from the test environment.
fn kvserver(options: &[&str]) -> Command {
    let mut command = labrpc::process::command(env!("CARGO_BIN_EXE_kvserver"));
    command.args(options);
    command
}

fn output(command: &mut Command) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = command.output().expect("the program starts");
    let to_text = |bytes| String::from_utf8(bytes).expect("the output is text");
    (status.code(), to_text(stdout), to_text(stderr))
}

/// Returns the number after `marker` in a line.
fn number_after(line: &str, marker: &str) -> u32 {
    let (_, rest) = line.split_once(marker).unwrap_or_else(|| panic!("no `{marker}` in {line}"));
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("no number after `{marker}` in {line}"))
}

fn parse_port(line: &str) -> u16 {
    u16::try_from(number_after(line, "http://127.0.0.1:")).expect("a port")
}

/// Sends an HTTP request, and returns the body if the status is 200.
fn http_ok(port: u16, method: &str, path: &str, body: &str) -> Option<String> {
    labrpc::process::http(port, method, path, body)
        .filter(|(status, _)| *status == 200)
        .map(|(_, body)| body)
}
