//! Keeps the end of a child's standard error, for the message in case the child fails.

use std::io::Read;
use std::process::Child;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

/// How much of the end is kept. Code under test can print any amount, and the reason for an exit
/// comes last.
const MAX_BYTES: usize = 2000;
/// How long to wait for the pipe to close. A process that the child has left behind may keep it
/// open.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A child's standard error. It is read in the background, so that the child never blocks on it.
#[derive(Debug)]
pub struct ErrorOutput(Receiver<Vec<u8>>);

impl ErrorOutput {
    /// Starts reading. The output is empty unless the child's standard error is a pipe.
    pub fn capture(child: &mut Child) -> ErrorOutput {
        let (sender, receiver) = mpsc::channel();
        if let Some(mut stream) = child.stderr.take() {
            std::thread::spawn(move || {
                let mut tail = Vec::new();
                let mut buffer = [0; 8192];
                while let Ok(length @ 1..) = stream.read(&mut buffer) {
                    tail.extend_from_slice(&buffer[..length]);
                    tail.drain(..tail.len().saturating_sub(MAX_BYTES));
                }
                // The receiver is gone if the child has succeeded.
                let _ = sender.send(tail);
            });
        }
        ErrorOutput(receiver)
    }

    /// Returns the last text that the child printed. Call this once, after the child has exited.
    pub fn take(&self) -> String {
        let tail = self.0.recv_timeout(CLOSE_TIMEOUT).unwrap_or_default();
        String::from_utf8_lossy(&tail).trim().to_owned()
    }
}
