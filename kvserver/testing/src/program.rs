//! A process whose output a test can wait for.

use crate::wait_for;
use labrpc::process::Process;
use std::process::{Command, ExitStatus};
use std::{fs, thread};
use tempfile::NamedTempFile;

/// A running program. It is killed on drop, and its output is printed if the test has failed.
pub struct Program {
    process: Process,
    output: NamedTempFile,
}

impl Program {
    /// Starts a program.
    pub fn start(command: &mut Command) -> Program {
        let output = NamedTempFile::new().expect("a temporary file");
        let process = Process::start(command, output.reopen().expect("the file exists"));
        Program { process: process.expect("the program starts"), output }
    }

    /// Returns the complete lines of standard output and standard error.
    pub fn output_lines(&self) -> Vec<String> {
        let output = fs::read_to_string(&self.output).expect("the output is text");
        output
            .split_inclusive('\n')
            .filter_map(|line| Some(line.strip_suffix('\n')?.to_owned()))
            .collect()
    }

    /// Waits for a line that contains this text.
    #[track_caller]
    pub fn wait_for_line(&self, text: &str) -> String {
        let find = || self.output_lines().into_iter().find(|line| line.contains(text));
        wait_for(&format!("the program prints {text:?}"), find)
    }

    /// Sends a signal.
    #[cfg(unix)]
    pub fn signal(&self, signal: nix::sys::signal::Signal) {
        let id = nix::unistd::Pid::from_raw(
            self.process.id().try_into().expect("the process ID is valid"),
        );
        nix::sys::signal::kill(id, signal).expect("the process exists");
    }

    /// Waits until the program has exited.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("the program exits", || self.process.exit_status())
    }

    /// Sends SIGTERM, and checks that the program exits successfully.
    #[cfg(unix)]
    #[track_caller]
    pub fn stop(&mut self) {
        self.signal(nix::sys::signal::Signal::SIGTERM);
        assert_eq!(self.wait_for_exit().code(), Some(0), "the program did not stop cleanly");
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.output_lines().join("\n"));
        }
    }
}
