//! Starts the program. The runs with real servers are in `e2e`.

#![cfg(target_os = "linux")]

use std::process::Command;

#[test]
fn an_unknown_fault_is_refused_with_the_known_ones() {
    let mut chaos = Command::new(testkit::built_program("chaos"));
    let output = chaos.args(["--faults", "flood"]).output().expect("the program starts");
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert!(message.contains("flood") && message.contains("kill"), "{message}");
}
