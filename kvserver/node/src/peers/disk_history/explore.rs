//! Explores every interleaving of events in a small model: a server's disk is cloned; the clones
//! and the original start, stop and pause; links to two other servers fail and recover; and entries
//! are acknowledged in between.

use super::*;
use std::collections::{BTreeSet, HashSet};

const MAX_STARTS: u32 = 3;
const MAX_ENTRIES: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Off,
    Checking,
    /// It is allowed to participate, and is asking its peers to record its start.
    Returning,
    Member,
    Excluded,
}

/// Something that happens to one process.
#[derive(Clone, Copy)]
enum Event {
    /// Its link to an observer fails or recovers.
    ToggleLink {
        observer: usize,
    },
    CloneDisk,
    /// It starts or restarts, with this start number.
    Start(u32),
    Stop,
    TogglePause,
    Rejoin,
    /// It acknowledges a new entry, and may also report it as durable.
    Write {
        observer: usize,
        is_reported: bool,
    },
}

/// One of the servers with a copy of the disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Process {
    phase: Phase,
    is_paused: bool,
    /// Its starts, oldest first.
    incarnations: Vec<Start>,
    /// Its log entries; each value is written only once.
    log: Vec<u8>,
    /// The length of its log when it started.
    initial_log_len: usize,
    /// Whether it can reach each of the other two servers.
    links: [bool; 2],
}

/// What one of the two other servers knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Observer {
    incarnation: Option<Start>,
    /// The index of the accepted process.
    accepted_process: usize,
    /// The log entries acknowledged to this server.
    acked_entries: Vec<u8>,
    /// How many of those entries have been reported as durable.
    durable_count: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    processes: Vec<Process>,
    observers: [Observer; 2],
    write_count: u8,
}

impl Process {
    fn identity(&self) -> DiskIdentity {
        let Start { number, nonce } = *self.incarnations.last().expect("the process has started");
        DiskIdentity { disk: 1, start: number, nonce }
    }

    fn history(&self) -> DiskHistory {
        let earlier_starts = &self.incarnations[..self.incarnations.len() - 1];
        DiskHistory {
            is_participating: self.phase == Phase::Member,
            starts: earlier_starts.to_vec(),
            last_index: self.initial_log_len as Index,
        }
    }

    fn is_running(&self) -> bool {
        self.phase != Phase::Off
    }
}

impl World {
    /// Returns the decision of server `observer` about a process.
    fn decide(&self, process: usize, observer: usize) -> RefusalAction {
        let candidate = &self.processes[process];
        let other = &self.observers[observer];
        let Some(Start { number, nonce }) = other.incarnation else { return RefusalAction::None };
        let known = KnownServer {
            identity: DiskIdentity { disk: 1, start: number, nonce },
            address: None,
            confirmed_index: other.durable_count as Index,
        };
        match known.compare(candidate.identity(), Some(&candidate.history())) {
            Err(_) => RefusalAction::Outdated,
            Ok(()) if known.identity == candidate.identity() => RefusalAction::None,
            Ok(()) => self.probe(other.accepted_process, observer).action_for(candidate.identity()),
        }
    }

    fn probe(&self, index: usize, observer: usize) -> ProbeResult {
        let process = &self.processes[index];
        if !process.is_running() || !process.links[observer] {
            ProbeResult::NotRunning
        } else if process.is_paused {
            ProbeResult::Unresponsive
        } else if process.history().is_participating {
            ProbeResult::Running(process.identity())
        } else {
            ProbeResult::NotRunning
        }
    }

    /// Whether none of the servers reachable from the process could know that it must be refused.
    /// That is the case if they are all partitioned from its running original and from every server
    /// that knows of later entries.
    fn is_undecidable(&self, process: usize) -> bool {
        let candidate = &self.processes[process];

        // Look for a running member that none of the reachable observers would probe.
        for (index, competitor) in self.processes.iter().enumerate() {
            if index == process || competitor.phase != Phase::Member {
                continue;
            }
            let is_visible = self.observers.iter().enumerate().any(|(link, observer)| {
                candidate.links[link]
                    && competitor.links[link]
                    && observer.accepted_process == index
                    && observer.incarnation.is_some()
            });
            if !is_visible {
                return true;
            }
        }

        // Look for a lost entry that its observer cannot point out.
        self.observers.iter().zip(candidate.links).any(|(observer, is_reachable)| {
            // The disk was cloned during the last accepted run, and no later entry was reported.
            let is_same_run =
                observer.incarnation.is_some_and(|start| candidate.incarnations.contains(&start));
            let is_unreported = is_same_run && observer.durable_count <= candidate.log.len();
            (!is_reachable || is_unreported) && !candidate.log.starts_with(&observer.acked_entries)
        })
    }

    /// Returns all possible next states.
    fn successors(&self, max_processes: usize) -> Vec<World> {
        let mut next = Vec::new();
        for index in 0..self.processes.len() {
            for event in self.possible_events(index, max_processes) {
                let mut world = self.clone();
                world.apply(index, event);
                next.push(world);
            }
        }
        next
    }

    /// Returns what can happen to a process next.
    fn possible_events(&self, index: usize, max_processes: usize) -> Vec<Event> {
        let process = &self.processes[index];
        let mut events = Vec::new();

        // At most one link is broken at a time.
        let has_broken_link = self.processes.iter().any(|other| other.links.contains(&false));
        for observer in 0..2 {
            if !has_broken_link || !process.links[observer] {
                events.push(Event::ToggleLink { observer });
            }
        }
        if self.processes.len() < max_processes {
            events.push(Event::CloneDisk);
        }
        let start = process.incarnations.last().map_or(1, |last| last.number + 1);
        if start <= MAX_STARTS {
            events.push(Event::Start(start));
        }

        // A running process can stop, and a member can also pause or resume.
        if !process.is_running() {
            return events;
        }
        events.push(Event::Stop);
        if process.phase == Phase::Member {
            events.push(Event::TogglePause);
        }

        // Only a process that is not paused talks to the observers.
        if process.is_paused {
            return events;
        }
        if matches!(process.phase, Phase::Checking | Phase::Returning)
            && !self.is_undecidable(index)
        {
            events.push(Event::Rejoin);
        }
        if process.phase == Phase::Member && self.write_count < MAX_ENTRIES {
            for observer in (0..2).filter(|observer| process.links[*observer]) {
                events.push(Event::Write { observer, is_reported: false });
                events.push(Event::Write { observer, is_reported: true });
            }
        }
        events
    }

    fn apply(&mut self, index: usize, event: Event) {
        let process = &mut self.processes[index];
        match event {
            Event::ToggleLink { observer } => process.links[observer] = !process.links[observer],
            Event::CloneDisk => {
                let links = [true; 2];
                let copy =
                    Process { phase: Phase::Off, is_paused: false, links, ..process.clone() };
                self.processes.push(copy);
            }
            Event::Start(start) => {
                process.incarnations.push(Start { number: start, nonce: index as u64 });
                process.phase = Phase::Checking;
                process.is_paused = false;
                process.initial_log_len = process.log.len();
            }
            Event::Stop => {
                process.phase = Phase::Off;
                process.is_paused = false;
            }
            Event::TogglePause => process.is_paused = !process.is_paused,
            Event::Rejoin => self.request_rejoin(index),
            Event::Write { observer, is_reported } => self.write(index, observer, is_reported),
        }
    }

    /// Makes a process ask every reachable server whether it may rejoin, and then have them record
    /// its start.
    fn request_rejoin(&mut self, index: usize) {
        let reachable: Vec<usize> =
            (0..2).filter(|observer| self.processes[index].links[*observer]).collect();
        let actions: Vec<RefusalAction> =
            reachable.iter().map(|observer| self.decide(index, *observer)).collect();
        let is_excluded = [RefusalAction::Duplicate, RefusalAction::Outdated]
            .iter()
            .any(|action| actions.contains(action));
        self.processes[index].phase = match self.processes[index].phase {
            _ if is_excluded => Phase::Excluded,
            before if actions.contains(&RefusalAction::AskAgain) => before,
            Phase::Checking => Phase::Returning,
            _ => {
                for observer in reachable {
                    self.accept(index, observer);
                }
                Phase::Member
            }
        };
    }

    /// Makes another server record a process's start.
    fn accept(&mut self, index: usize, observer: usize) {
        let process = &self.processes[index];
        let state = &self.observers[observer];
        assert!(
            process.log.starts_with(&state.acked_entries),
            "{index} has lost an acknowledged entry: {self:?}"
        );
        let displaced = state.incarnation.is_some()
            && state.accepted_process != index
            && self.probe(state.accepted_process, observer) != ProbeResult::NotRunning;
        assert!(!displaced, "{index} has replaced a running server: {self:?}");
        let start = process.incarnations.last().copied();
        self.observers[observer] =
            Observer { incarnation: start, accepted_process: index, ..state.clone() };
    }

    /// Makes a participating process acknowledge an entry to another server.
    fn write(&mut self, index: usize, observer: usize, is_reported: bool) {
        assert_eq!(
            self.decide(index, observer),
            RefusalAction::None,
            "{index} was participating but is now refused: {self:?}"
        );
        self.accept(index, observer);
        self.write_count += 1;
        self.processes[index].log.push(self.write_count);
        let other = &mut self.observers[observer];
        other.acked_entries.clone_from(&self.processes[index].log);
        if is_reported {
            other.durable_count = other.acked_entries.len();
        }
    }
}

/// Returns a world with one member, which both observers have accepted.
fn initial_world() -> World {
    let first_start = Start { number: 1, nonce: 0 };
    let original = Process {
        phase: Phase::Member,
        is_paused: false,
        incarnations: vec![first_start],
        log: Vec::new(),
        initial_log_len: 0,
        links: [true; 2],
    };
    let observer = Observer {
        incarnation: Some(first_start),
        accepted_process: 0,
        acked_entries: Vec::new(),
        durable_count: 0,
    };
    World { processes: vec![original], observers: [observer.clone(), observer], write_count: 0 }
}

/// Explores all sequences of `steps` events with at most `processes` copies of the disk, including
/// the original.
fn explore(processes: usize, steps: usize) {
    let initial_world = initial_world();
    let mut seen = HashSet::from([initial_world.clone()]);
    let mut frontier = vec![initial_world];
    let mut outcomes = BTreeSet::new();
    for _ in 0..steps {
        let next = frontier.iter().flat_map(|world| world.successors(processes));
        frontier = next.filter(|world| seen.insert(world.clone())).collect();
        for process in frontier.iter().flat_map(|world| &world.processes) {
            outcomes.insert(format!("{:?}", process.phase));
        }
    }

    assert_eq!(outcomes.len(), 5, "{outcomes:?}");
    assert!(seen.len() > 10_000, "{} worlds", seen.len());
}

#[test]
fn no_interleaving_loses_an_entry_or_replaces_the_original() {
    explore(2, 10);
}

#[test]
fn no_entry_is_lost_with_two_clones() {
    explore(3, 8);
}
