//! A running process of a student's Raft core in another language, which reads lines on standard
//! input and answers on standard output. Starting one is slow, so a pool keeps processes between
//! runs.

use crate::answers::AnswerCache;
use crate::family::Family;
use crate::monitor::{Hang, Watch};
use scenario::external::{self, Sample};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::process::{ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The limit for an answer. A correct core stays far below it, even with several commands of 8 MiB.
pub(crate) const MAX_LINE_BYTES: u64 = 128 << 20;

/// Processes that no run is using, oldest first.
static POOL: Mutex<Vec<Process>> = Mutex::new(Vec::new());
/// IDs are unique across processes, so a stale one never names another server.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// Returns a new ID for a process or a server.
pub(crate) fn new_id() -> u64 {
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}

pub(crate) struct Process {
    pub(crate) id: u64,
    /// The test that started the process. In the grader, no other test uses it, so that the process
    /// cannot reveal a secret test's inputs in a public test's report.
    test: Option<&'static str>,
    /// Whether the program supports the `copy` line, which duplicates a server.
    pub(crate) can_copy: bool,
    /// The IDs of dropped servers, for which a `stop` line has yet to be sent.
    pub(crate) unused_servers: Vec<u64>,
    pub(crate) answers: AnswerCache,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    /// Unlike a pipe, a file cannot fill up and block the program, and needs no thread to read it.
    stderr: File,
    watch: Arc<Watch>,
}

/// Why a line got no answer.
pub(crate) enum NoAnswer {
    Exited(Option<ExitStatus>),
    Stopped(Hang),
    TooLong,
}

impl Process {
    /// Starts `command` in the workspace root, without a shell.
    pub(crate) fn spawn(command: &str) -> io::Result<Process> {
        let words = shlex::split(command).unwrap_or_default();
        let Some((program, arguments)) = words.split_first() else {
            return Err(io::Error::other("the command is empty, or a quote is not closed"));
        };
        let root = raftlab_cargo::workspace_root();
        let program = if program.contains('/') { root.join(program) } else { program.into() };

        // The program must append, because `take_stderr` empties the file.
        let file = tempfile::Builder::new().append(true).tempfile()?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir(root);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(file.as_file().try_clone()?);
        command.env("PYTHONHASHSEED", "0").env_remove(external::SAMPLE_VAR);

        let mut family = Family::spawn(command)?;
        Ok(Process {
            id: new_id(),
            test: scenario::running(),
            can_copy: false,
            unused_servers: Vec::new(),
            answers: AnswerCache::default(),
            input: family.program.stdin.take().expect("it is piped"),
            output: BufReader::with_capacity(1 << 16, family.program.stdout.take().expect("piped")),
            stderr: file.reopen()?,
            watch: Watch::new(family, file.reopen()?),
        })
    }

    /// Takes a process that this thread's test may use from the pool.
    pub(crate) fn from_pool() -> Option<Process> {
        let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
        if external::sample() == Sample::Small {
            return pool.pop();
        }
        let position = pool.iter().position(|process| process.test == scenario::running())?;
        Some(pool.remove(position))
    }

    pub(crate) fn return_to_pool(self) {
        let capacity = match external::sample() {
            // The grader runs one test at a time, and a sandbox uses CPU time even while it waits.
            Sample::Secret(_) => 1,
            _ => std::thread::available_parallelism().map_or(1, usize::from) * 2,
        };
        let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
        pool.push(self);
        // Evict the oldest process, and kill it only after releasing the lock.
        let oldest = if pool.len() > capacity { Some(pool.remove(0)) } else { None };
        drop(pool);
        drop(oldest);
    }

    /// Writes a line, and reads the answer into `answer`, even if it is incomplete.
    pub(crate) fn exchange(&mut self, line: &str, answer: &mut Vec<u8>) -> Result<(), NoAnswer> {
        self.watch.begin(line);
        // Ignore I/O errors, and judge by what was read. Even if the write fails because the
        // program has exited, it may have left output that the report should quote.
        let _ = self.input.write_all(line.as_bytes());
        let _ = self.output.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', answer);

        let result = if answer.ends_with(b"\n") {
            Ok(())
        } else if answer.len() as u64 == MAX_LINE_BYTES {
            Err(NoAnswer::TooLong)
        } else {
            Err(NoAnswer::Exited(self.watch.wait_for_exit()))
        };
        match self.watch.end() {
            Some(hang) => Err(NoAnswer::Stopped(hang)),
            None => result,
        }
    }

    /// Returns what the program has written to standard error since the last call.
    pub(crate) fn take_stderr(&mut self) -> String {
        // Try one byte first. Usually there is none, and `read_to_end` makes several system calls.
        let mut first = [0];
        let Ok(1) = self.stderr.read(&mut first) else { return String::new() };
        let mut bytes = first.to_vec();
        let _ = (&self.stderr).take(MAX_LINE_BYTES).read_to_end(&mut bytes);

        // The monitor limits the file's size, which must not add up over lines and runs.
        if self.stderr.set_len(0).is_ok() {
            let _ = self.stderr.rewind();
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.watch.kill();
    }
}
