//! Sends a line of JSON to the *program*, which is a student's Raft core in another language, and
//! reads its answer.
//!
//! A missing or invalid answer is a [`Breach`] of the protocol. It fails the run, with a report
//! that quotes the line, the answer and the program's standard error.

use crate::answers::{self, MAX_QUOTE_BYTES, Parsed};
use crate::monitor::{Hang, MAX_ERROR_BYTES};
use crate::notation;
use crate::process::{MAX_LINE_BYTES, NoAnswer, Process};
use crate::wire::{Answer, Line, VERSION, line_type};
use raft::core::Server;
use scenario::Ending;
use scenario::external::{self, Quote};
use std::sync::Arc;

/// A report quotes this many bytes before a mistake that is further into the answer.
const CONTEXT_BYTES: usize = 160;
/// A report quotes this many lines from the start of standard error, and from its end.
const FIRST_ERROR_LINES: usize = 8;
const LAST_ERROR_LINES: usize = 4;
const FORMAT_ADVICE: &str = "\
    It should answer each line with one line of JSON, as labs/book/src/core-protocol.md \
    describes, and print everything else to standard error.";

/// A line and its answer.
pub(crate) struct Exchange {
    /// The line, without its `id`.
    pub(crate) line: String,
    /// The start of the answer.
    pub(crate) answer: Arc<str>,
    /// See [`Parsed::digest`].
    pub(crate) digest: u64,
}

/// A breach of the protocol.
pub(crate) struct Breach {
    /// What the program did.
    sentence: String,
    /// What it should do instead.
    advice: &'static str,
    quotes: Vec<Quote>,
    /// Whether the machine could have caused it, for example by running out of memory.
    may_be_machine_fault: bool,
    /// All that the program has written to standard error in this exchange.
    stderr: String,
}

impl Exchange {
    /// Returns an exchange without a valid answer.
    fn failed(line: &str, answer: &[u8]) -> Exchange {
        Exchange { line: line.to_owned(), answer: answers::quote(answer), digest: 0 }
    }

    /// Returns a breach that quotes this exchange.
    pub(crate) fn breach(&self, sentence: String, advice: &'static str) -> Breach {
        let quotes = Vec::new();
        let breach =
            Breach { sentence, advice, quotes, may_be_machine_fault: false, stderr: String::new() };
        breach.quoting("sent", &self.line).quoting("answer", &self.answer)
    }

    pub(crate) fn missing_field(&self, name: &str) -> Breach {
        let line_type = line_type(&self.line);
        self.breach(
            format!("The core's answer to `{line_type}` has no field `{name}`."),
            FORMAT_ADVICE,
        )
    }
}

impl Breach {
    pub(crate) fn quoting(mut self, label: &'static str, text: &str) -> Breach {
        if !text.is_empty() {
            let is_python = external::is_python() && !self.is_about_format();
            let text = if is_python { notation::to_python(text) } else { text.to_owned() };
            self.quotes.push(Quote::new(label, excerpt(&text)));
        }
        self
    }

    /// Converts the breach into the run's ending. If the machine may be at fault and this is the
    /// first attempt, abandons the run instead, so that it is retried.
    pub(crate) fn into_ending(self) -> Ending {
        if self.may_be_machine_fault && !external::is_retry() {
            external::give_up(self.sentence);
        }
        external::breach(self.sentence, self.advice, &self.quotes)
    }

    /// Returns whether the answer could not be understood.
    pub(crate) fn is_about_format(&self) -> bool {
        self.advice == FORMAT_ADVICE
    }

    /// Names the server that the line was about.
    pub(crate) fn about(mut self, server: Server) -> Breach {
        self.quotes.insert(0, Quote::new("server", server.to_string()));
        self
    }

    /// Returns whether the program has exited in a run that will not be repeated.
    pub(crate) fn is_final_exit(&self) -> bool {
        self.may_be_machine_fault && external::is_retry()
    }

    /// Ends the run. After an exit, first adds the program's standard error to the trace.
    pub(crate) fn end_run(self) -> ! {
        if self.is_final_exit() {
            labrpc::print(format_args!("{}", self.stderr), true);
        }
        external::end_run(self.into_ending())
    }
}

/// Starts the program, and checks that it speaks this version of the protocol.
pub(crate) fn start_process() -> Result<Process, Breach> {
    let command = external::command().expect("the core is installed only if there is a command");
    let mut process = Process::spawn(command).unwrap_or_else(|error| {
        external::give_up(format!(
            "Cannot start the core `{command}`: {error}. Check that it is built or installed. For a \
             program in the starter's root folder, write ./NAME"
        ))
    });

    let result = greet(&mut process);
    // In the grader, blame the machine for a failure, because no code of the student has run yet.
    if let Err(breach) = &result
        && matches!(external::sample(), external::Sample::Secret(_))
    {
        // Skip the first quote, which is the `hello` line that the kit has sent.
        let details: Vec<&str> = breach.quotes.iter().skip(1).map(Quote::text).collect();
        external::give_up(format!(
            "Cannot start Python. {} {}",
            breach.sentence,
            details.join(" ")
        ));
    }
    result.map(|()| process)
}

/// Exchanges `hello`, checks the version, and notes whether the program can copy servers.
fn greet(process: &mut Process) -> Result<(), Breach> {
    let (exchange, answer) = ask(process, None, Line::Hello { version: VERSION }.to_json())?;
    process.can_copy = answer.can_copy;
    if answer.is_python_kit {
        external::use_python();
    }
    match answer.version {
        Some(VERSION) => Ok(()),
        Some(other) => Err(exchange.breach(
            format!(
                "The core speaks version {other} of the protocol, but the kit speaks {VERSION}."
            ),
            "It should answer with the kit's version. `cargo labs upgrade` gets a newer kit.",
        )),
        None => Err(exchange.missing_field("version")),
    }
}

/// Sends a line about the server with this ID. What the program wrote to standard error meanwhile
/// becomes part of the answer's prints.
pub(crate) fn ask(
    process: &mut Process,
    id: Option<u64>,
    line: String,
) -> Result<(Exchange, Answer), Breach> {
    let mut bytes = Vec::with_capacity(512);
    let result = process.exchange(&frame(id, &line), &mut bytes);
    let stderr = process.take_stderr();

    let parsed = match result {
        Ok(()) => process.answers.parse(&bytes).map_err(|error| malformed(&line, &bytes, error)),
        Err(reason) => Err(unanswered(&line, &bytes, reason)),
    };
    let Parsed { mut answer, quote, digest } =
        parsed.map_err(|breach| with_stderr(breach, stderr.clone()))?;

    if !stderr.is_empty() {
        answer.printed = Some(answer.printed.unwrap_or_default() + &stderr);
    }
    Ok((Exchange { line, answer: quote, digest }, answer))
}

/// Inserts the ID as the first field of a JSON object, and ends the line.
fn frame(id: Option<u64>, line: &str) -> String {
    match id {
        Some(id) => ["{\"id\":", &id.to_string(), ",", &line[1..], "\n"].concat(),
        None => format!("{line}\n"),
    }
}

/// Reports an answer that cannot be parsed.
fn malformed(line: &str, bytes: &[u8], error: serde_json::Error) -> Breach {
    let exchange = Exchange::failed(line, bytes);
    let line_type = line_type(line);
    if !bytes.trim_ascii_start().starts_with(b"{") {
        let what = if exchange.answer.is_empty() { "an empty line" } else { "other text" };
        let sentence = format!("The core printed {what} in place of its answer to `{line_type}`.");
        return exchange.breach(sentence, FORMAT_ADVICE);
    }

    // Remove the position from the message, because it would make equal mistakes look different.
    let message = error.to_string();
    let problem = message.split(" at line ").next().unwrap_or_default();
    let problem = excerpt(&problem.replace("unknown variant", "unknown value"));
    let sentence = format!("The core's answer to `{line_type}` is invalid: {problem}.");
    let breach = exchange.breach(sentence, FORMAT_ADVICE);

    // If the mistake is beyond the quoted part, also quote the bytes before it.
    if error.column() <= MAX_QUOTE_BYTES {
        return breach;
    }
    let end = error.column().min(bytes.len());
    breach.quoting("at", &String::from_utf8_lossy(&bytes[end.saturating_sub(CONTEXT_BYTES)..end]))
}

/// Reports a line that got no answer.
fn unanswered(line: &str, bytes: &[u8], reason: NoAnswer) -> Breach {
    let exchange = Exchange::failed(line, bytes);
    let line_type = line_type(line);
    let (what, advice) = match reason {
        NoAnswer::Exited(status) => {
            let status = status.map_or_else(String::new, |status| format!(" ({status})"));
            let advice = "It should keep answering lines until its standard input ends.";
            (format!("ended{status}"), advice)
        }
        NoAnswer::Stopped(Hang::Loop) => (
            "used up its CPU time".to_owned(),
            "A step should take microseconds. The core may be in an endless loop.",
        ),
        NoAnswer::Stopped(Hang::Asleep) if external::is_python() && bytes.is_empty() => (
            "went to sleep".to_owned(),
            "It should never sleep or wait for a lock. To act later, append a `SetTimer`.",
        ),
        NoAnswer::Stopped(Hang::Asleep) => (
            "went to sleep".to_owned(),
            "It should end each answer with a line break, flush its output, and never wait for \
             anything but the next line.",
        ),
        NoAnswer::Stopped(Hang::Flood) => (
            format!("wrote over {} MiB to standard error", MAX_ERROR_BYTES >> 20),
            "It should print less. The core may be in an endless loop.",
        ),
        NoAnswer::TooLong => {
            (format!("wrote a line of {} MiB", MAX_LINE_BYTES >> 20), FORMAT_ADVICE)
        }
    };
    let sentence = format!("The core {what} before it had answered `{line_type}`.");
    let may_be_machine_fault = matches!(reason, NoAnswer::Exited(_));
    Breach { may_be_machine_fault, ..exchange.breach(sentence, advice) }
}

/// Quotes the first and the last lines of standard error. Both are needed: Go prints the reason for
/// a crash first, and Python prints it last.
fn with_stderr(mut breach: Breach, stderr: String) -> Breach {
    let mut lines: Vec<&str> = stderr.lines().filter(|line| !line.trim().is_empty()).collect();
    lines.dedup();
    if lines.len() > FIRST_ERROR_LINES + LAST_ERROR_LINES {
        lines.splice(FIRST_ERROR_LINES..lines.len() - LAST_ERROR_LINES, ["…"]);
    }
    for (number, line) in lines.into_iter().enumerate() {
        breach = breach.quoting(if number == 0 { "stderr" } else { "" }, line.trim());
    }
    Breach { stderr, ..breach }
}

/// Shortens a text to about [`MAX_QUOTE_BYTES`].
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().find(|(offset, _)| *offset >= MAX_QUOTE_BYTES) {
        Some((offset, _)) => format!("{}…", &text[..offset]),
        None => text.to_owned(),
    }
}
