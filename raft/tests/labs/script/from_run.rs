//! Converts a recorded run to a script: each line passes a recorded input to a core.
//!
//! The script is played while it is being written, because a line identifies a message by its
//! position among those in flight. Messages that never arrived are dropped, unless an identical one
//! may still arrive or their call times out later.

use super::message::{Message, message_name};
use super::required_copies::RequiredCopies;
use super::step::Script;
use super::words::timer_word;
use super::world::{Packet, World};
use crate::harness::simulate_without_servers;
use crate::record::{RecordedInput, RecordedStep};
use crate::setup::Setup;
use anyhow::bail;
use labrpc::encode;
use raft::core::{Config, Durability, Input, Saved, Server};
use raft::storage;
use raft_explore::language::given_line;
use scenario::ScenarioResult;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The first line of an incomplete script.
const INCOMPLETE_HEADER: &str =
    "# This run cannot be converted completely. The script contains the first";
/// The maximum number of steps. Longer scripts make the `cargo labs step` page slow.
const MAX_STEPS: usize = 6_000;

/// Returns the script for a run. The script ends at the first rule violation.
///
/// # Errors
/// Returns an error if the run is too long, or if it starts with something that a script cannot
/// express.
pub(crate) fn from_run(
    name: &'static str,
    servers: usize,
    config: &Config,
    recording: &[RecordedStep],
) -> anyhow::Result<String> {
    let first = recording.iter().find_map(|(input, _)| match input {
        RecordedInput::Start(_, saved) => Some(&**saved),
        RecordedInput::Input(..) => None,
    });
    if first.is_some_and(|saved| *saved != Saved::default()) {
        bail!("{name} starts with data on its disks, which a script cannot express yet");
    }

    let head = preamble(servers, config);
    let script = Script::parse(&head)?;
    let setup = Setup {
        replicate: config.replicate,
        durability: config.durability,
        max_entries: config.max_entries,
        max_chunk: config.max_chunk,
        membership_can_change: config.members,
        voters: config.voters.len() as u8,
        ..Setup::new(name, servers as u8)
    };

    // The lines are shared, because a rule violation ends the simulation at any point.
    let lines: Rc<RefCell<Vec<String>>> = Rc::default();
    let writer = ScriptWriter { head: head.clone(), lines: lines.clone() };
    let recording = recording.to_vec();
    let config = setup.config();
    simulate_without_servers(0, setup, move |sim, _| async move {
        let mut world = World::new(sim, &script, config, "the run").await;
        writer.write(&mut world, &recording).await
    });

    let lines = lines.take();
    if lines.len() > MAX_STEPS {
        bail!(
            "the run has more than {MAX_STEPS} steps, which is too many to display; view its \
             trace instead, which `cargo labs replay` writes with --trace FILE"
        );
    }
    Ok(format!("{head}{}\n", lines.join("\n")))
}

/// Writes the steps of a script, and plays each one.
struct ScriptWriter {
    /// The lines before the first step.
    head: String,
    lines: Rc<RefCell<Vec<String>>>,
}

impl ScriptWriter {
    async fn write(&self, world: &mut World, recording: &[RecordedStep]) -> ScenarioResult {
        let mut builder = ScriptBuilder::new(recording, world.config.durability);
        for (index, (input, _)) in recording.iter().enumerate() {
            builder.position = index;
            if builder.is_lost(world, input) {
                let note = format!("{INCOMPLETE_HEADER} {index} of {} events.", recording.len());
                self.lines.borrow_mut().insert(0, note);
                break;
            }

            if let Some(line) = builder.line(world, input) {
                self.add(world, line).await?;
            }
            // A crash is added after everything the server did before crashing.
            if let Some(line) = builder.crash(world, index) {
                self.add(world, line).await?;
            }

            self.lines.borrow_mut().extend(builder.drop_lost(world));
            if self.lines.borrow().len() > MAX_STEPS {
                break;
            }
        }
        Ok(())
    }

    async fn add(&self, world: &mut World, line: String) -> ScenarioResult {
        self.lines.borrow_mut().push(line.clone());
        // The script language supports everything that this module writes.
        let parsed = Script::parse(&format!("{}{line}\n", self.head));
        let parsed = parsed.unwrap_or_else(|error| panic!("{error}"));
        world.sim.sleep(Duration::from_millis(1)).await;
        for step in &parsed.steps {
            world.play(&step.text, &step.step).await?;
        }
        Ok(())
    }
}

fn preamble(servers: usize, config: &Config) -> String {
    let server_names =
        |count: usize| (1..=count).map(|number| format!("s{number}")).collect::<Vec<_>>().join(" ");
    let mut head = format!("servers {0}\nreal {0}\n", server_names(servers));
    if config.replicate {
        head.push_str("replicate\n");
    }
    if config.durability == Durability::Real {
        head.push_str("durable\n");
    }
    if config.members {
        head.push_str(&format!("voters {}\n", server_names(config.voters.len())));
    }
    head + &format!("max_entries {}\nmax_chunk {}\n", config.max_entries, config.max_chunk)
}

/// Identifies a message by its sender, receiver and content. Messages with equal keys are
/// interchangeable.
pub(super) type MessageKey = (Server, Server, Vec<u8>);

pub(super) fn key_of(packet: &Packet) -> MessageKey {
    key(packet.from, packet.to, &packet.message)
}

fn key(from: Server, to: Server, message: &Message) -> MessageKey {
    let bytes = match message {
        Message::Request(req) => encode(&(req, None::<u8>)),
        Message::Reply(req, rep) => encode(&(req, Some(rep))),
    };
    (from, to, bytes)
}

/// Returns the message that caused an input.
pub(super) fn arriving_message(me: Server, input: &Input) -> Option<MessageKey> {
    match input {
        Input::Request { from, req, .. } => Some(key(*from, me, &Message::Request(req.clone()))),
        Input::Reply { from, req, rep: Some(rep), .. } => {
            Some(key(*from, me, &Message::Reply(req.clone(), rep.clone())))
        }
        _ => None,
    }
}

/// Returns the request that an input reports as failed.
fn failed_request(me: Server, input: &Input) -> Option<MessageKey> {
    match input {
        Input::Reply { from, req, rep: None, .. } => {
            Some(key(me, *from, &Message::Request(req.clone())))
        }
        _ => None,
    }
}

/// Returns the request that a message belongs to.
fn call_of(packet: &Packet) -> MessageKey {
    key(packet.caller(), packet.callee(), &Message::Request(packet.message.request().clone()))
}

/// Returns how many identical messages are in flight.
fn count_in_flight(world: &World, expected_key: &MessageKey) -> usize {
    let has_same_key = |packet: &&Packet| key_of(packet) == *expected_key;
    world.packets.iter().filter(has_same_key).count()
}

/// Chooses the lines for the events of a run.
struct ScriptBuilder {
    /// The position of the current event.
    position: usize,
    required_copies: RequiredCopies,
    /// For each request, the number of calls that have yet to fail.
    pending_failures: BTreeMap<MessageKey, usize>,
    /// The crashes, keyed by the position of the preceding input: the server, and its disk contents
    /// at the next start.
    crashes: BTreeMap<usize, (Server, Saved)>,
    started: BTreeSet<Server>,
}

impl ScriptBuilder {
    fn new(recording: &[RecordedStep], durability: Durability) -> ScriptBuilder {
        let mut failures_left = BTreeMap::new();
        let mut crashes = BTreeMap::new();
        let mut last_positions: BTreeMap<Server, usize> = BTreeMap::new();
        for (index, (input, _)) in recording.iter().enumerate() {
            let me = match input {
                RecordedInput::Start(me, saved) => {
                    if let Some(before) = last_positions.get(me) {
                        crashes.insert(*before, (*me, (**saved).clone()));
                    }
                    *me
                }
                RecordedInput::Input(me, input) => {
                    if let Some(key) = failed_request(*me, input) {
                        *failures_left.entry(key).or_insert(0) += 1;
                    }
                    *me
                }
            };
            last_positions.insert(me, index);
        }
        ScriptBuilder {
            position: 0,
            required_copies: RequiredCopies::from_recording(recording, durability),
            pending_failures: failures_left,
            crashes,
            started: BTreeSet::new(),
        }
    }

    /// Returns whether an input refers to a message that is not in flight in the script.
    fn is_lost(&self, world: &World, input: &RecordedInput) -> bool {
        let RecordedInput::Input(me, input) = input else { return false };
        arriving_message(*me, input).is_some_and(|expected_key| {
            !world.packets.iter().any(|packet| key_of(packet) == expected_key)
        })
    }

    /// Returns the line for an input. All servers are started at the beginning of a script.
    fn line(&mut self, world: &World, input: &RecordedInput) -> Option<String> {
        match input {
            RecordedInput::Start(me, _) => {
                let is_first_start = self.started.insert(*me);
                if is_first_start { None } else { Some(format!("restart {me}")) }
            }
            RecordedInput::Input(me, input) => Some(self.input(world, *me, input)),
        }
    }

    /// Returns the line for a crash that follows the input at `index`.
    fn crash(&mut self, world: &World, index: usize) -> Option<String> {
        let (me, saved) = self.crashes.remove(&index)?;
        Some(format!("crash {me} keep={}", surviving_writes(world, me, &saved)))
    }

    /// Returns the line that passes an input to a server, or a `given` line if there is no other.
    fn input(&mut self, world: &World, me: Server, input: &Input) -> String {
        let packet = |expected_key: &MessageKey, late: bool| {
            let has_same_key =
                |packet: &&Packet| key_of(packet) == *expected_key && packet.tag.late == late;
            world.packets.iter().find(has_same_key)
        };
        let description = match input {
            Input::Request { .. } | Input::Reply { rep: Some(_), .. } => {
                let key = arriving_message(me, input).expect("the input is a message");
                let late = matches!(input, Input::Reply { late: true, .. });
                // Keep the message in flight if later arrivals need all its copies.
                let needed_later = self.required_copies.count_after(self.position, &key);
                let verb =
                    if needed_later >= count_in_flight(world, &key) { "repeat" } else { "deliver" };
                let matching = packet(&key, late).or_else(|| packet(&key, !late));
                matching.map(|packet| format!("{verb} {}", message_name(&world.packets, packet)))
            }
            // The message may be either the request or the reply.
            Input::Reply { rep: None, .. } => {
                let call = failed_request(me, input).expect("the input is a failed call");
                self.pending_failures.entry(call.clone()).and_modify(|left| *left -= 1);
                let mut call_packets = world
                    .packets
                    .iter()
                    .filter(|packet| !packet.tag.late && call_of(packet) == call);
                call_packets
                    .next()
                    .map(|packet| format!("fail {}", message_name(&world.packets, packet)))
            }
            Input::Timer(timer) => Some(format!("timeout {me} {}", timer_word(*timer))),
            Input::Propose { command, .. } => {
                as_words(command).map(|command| format!("propose {me} {command}"))
            }
            Input::Snapshot { index, data } => {
                as_words(data).map(|data| format!("snapshot {me} {index} {data}"))
            }
            Input::Joined { server } => Some(format!("joined {me} {server}")),
            Input::Written(durable) => world.real.get(&me).and_then(|real| {
                let writes = real.writes_until(durable)?;
                Some(if writes == real.unsynced() {
                    format!("sync {me}")
                } else {
                    format!("sync {me} writes={writes}")
                })
            }),
            Input::Read { .. } | Input::Change { .. } | Input::Transfer { .. } => None,
        };
        description.unwrap_or_else(|| given_line(me, input))
    }

    /// Drops the messages that never arrive. A copy whose call has timed out cannot substitute for
    /// one whose caller is still waiting, so if such copies exist, the awaited message is kept as
    /// long as an identical message may still arrive.
    fn drop_lost(&self, world: &mut World) -> Vec<String> {
        let mut lines = Vec::new();
        let mut index = 0;
        while let Some(packet) = world.packets.get(index) {
            let key = key_of(packet);
            let call = call_of(packet);
            let must_fail = self.pending_failures.get(&call).is_some_and(|left| *left > 0);
            let has_late_packet =
                || world.packets.iter().any(|other| other.tag.late && call_of(other) == call);
            let is_awaited = if !packet.tag.late && (must_fail || has_late_packet()) {
                must_fail || self.required_copies.arrives_after(self.position, &key)
            } else {
                count_in_flight(world, &key)
                    <= self.required_copies.count_after(self.position, &key)
            };
            if is_awaited {
                index += 1;
            } else {
                lines.push(format!("drop {}", message_name(&world.packets, packet)));
                world.packets.remove(index);
            }
        }
        lines
    }
}

/// Returns the bytes as text if a script can express them, that is, if they are words separated by
/// single spaces.
fn as_words(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_word_char = |c: char| !c.is_whitespace() && !c.is_control() && c != '#';
    let is_word = |word: &str| !word.is_empty() && word.chars().all(is_word_char);
    (text.split(' ').all(is_word) && !text.contains("--")).then_some(text)
}

/// Returns a disk's contents, excluding the data that a log derives from its entries.
fn stored_data(saved: &Saved) -> impl PartialEq + '_ {
    (saved.hard, &saved.snap, saved.log.base(), saved.log.entries())
}

/// Returns how many unsynced writes survived a crash.
fn surviving_writes(world: &World, me: Server, saved: &Saved) -> usize {
    let Some(real) = world.real.get(&me) else { return 0 };
    let mut disk = real.io.disk.clone();
    let mut surviving_count = 0;
    for (number, write) in (1..).zip(real.io.unsynced()) {
        storage::apply(&mut disk, write);
        if stored_data(&disk) == stored_data(saved) {
            surviving_count = number;
        }
    }
    surviving_count
}
