//! The tests of your rules. The servers act out ten detectors, one per second, of which two are
//! correct. Your rule is applied to the events of each.
//!
//! The detectors are scripts, because working ones would give the solution away.

use protocol::{Event, Node, Rule, Server, Trace, Violation, context};
use protocol_sim::{Cluster, Procedure};
use std::time::Duration;
use tarpc::context::Context;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::info;

use Step::{Ended, Ping, Pinged, Suspected, Trusted, Wait};

/// Something that an observer does. The numbers are the peer, and the round within the detector.
#[derive(Clone, Copy)]
enum Step {
    /// Records `Pinged`, and calls the peer in the background.
    Pinged(u8, u64),
    /// Records `Pinged`, calls the peer, and records `Ended`.
    Ping(u8, u64),
    Ended(u8, u64),
    Suspected(u8, u64),
    Trusted(u8, u64),
    /// Waits for so many milliseconds.
    Wait(u64),
}

/// Peers never answer the pings of this round.
const SILENT: u64 = 1;
/// Peers answer the pings of this round at once.
const PROMPT: u64 = 2;
/// Peers record their answer at once, but reply after 60 ms.
const SLOW: u64 = 3;
const ROUNDS_PER_SPECIMEN: u64 = 10;

/// The rule that a faulty detector breaks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Broken {
    Evidence,
    Completion,
}

struct Specimen {
    /// The broken rule, and a sentence that says how. `None` for a correct detector.
    fault: Option<(Broken, &'static str)>,
    /// What s1 and s2 do.
    steps: [&'static [Step]; 2],
}

#[rustfmt::skip]
const SPECIMENS: [Specimen; 10] = [
    Specimen { fault: None, steps: [
        &[Ping(2, PROMPT), Ping(3, SILENT), Suspected(3, SILENT), Ping(3, PROMPT), Trusted(3, PROMPT)],
        &[Ping(1, SILENT), Ping(3, PROMPT)],
    ] },
    Specimen { fault: None, steps: [
        &[Pinged(2, SILENT), Pinged(3, SILENT), Wait(100), Ended(3, SILENT), Ended(2, SILENT),
          Suspected(2, SILENT), Ping(2, SLOW), Trusted(2, SLOW)],
        &[Ping(3, SILENT), Suspected(3, SILENT), Pinged(3, SLOW), Wait(80), Trusted(3, SLOW),
          Ended(3, SLOW)],
    ] },
    Specimen {
        fault: Some((Broken::Evidence, "s1 trusted s2 in a round whose ping s2 had not answered, \
                                        because the reply to an earlier ping arrived")),
        steps: [&[Pinged(2, SLOW), Wait(30), Ended(2, SLOW), Suspected(2, SLOW), Ping(2, SLOW + 1),
                  Trusted(2, SLOW + 1)], &[]],
    },
    Specimen {
        fault: Some((Broken::Evidence, "s1 trusted s3, although only s2 had answered")),
        steps: [&[Ping(3, SILENT), Suspected(3, SILENT), Ping(2, PROMPT), Trusted(3, PROMPT)], &[]],
    },
    Specimen {
        fault: Some((Broken::Evidence, "s1 trusted s3, although s3 had answered only s2")),
        steps: [&[Ping(3, SILENT), Suspected(3, SILENT), Ping(2, PROMPT), Trusted(3, PROMPT)],
                &[Ping(3, PROMPT)]],
    },
    Specimen {
        fault: Some((Broken::Evidence, "s1 trusted s2 before the reply had arrived")),
        steps: [&[Ping(2, SILENT), Suspected(2, SILENT), Pinged(2, SLOW), Wait(30), Ended(2, SLOW),
                  Trusted(2, SLOW)], &[]],
    },
    Specimen {
        fault: Some((Broken::Completion, "s1 never ended its first ping, but only its second")),
        steps: [&[Pinged(2, SILENT), Wait(100), Ping(2, PROMPT)], &[]],
    },
    Specimen {
        fault: Some((Broken::Completion, "s1 ended its ping of s2, but never that of s3")),
        steps: [&[Pinged(3, PROMPT), Ping(2, PROMPT)], &[]],
    },
    Specimen {
        fault: Some((Broken::Completion, "s2 ended its ping of s3, but s1 never did")),
        steps: [&[Pinged(3, SILENT)], &[Ping(3, SILENT)]],
    },
    Specimen {
        fault: Some((Broken::Completion, "s1 recorded \"Ended\" before its ping, and never after")),
        steps: [&[Ended(2, SILENT), Pinged(2, SILENT)], &[]],
    },
];

#[tarpc::service]
trait Peer {
    async fn knock(observer: Server, round: u64);
}

#[derive(Clone)]
struct Actor {
    node: Node,
    me: Server,
}

impl Peer for Actor {
    async fn knock(self, _: Context, observer: Server, round: u64) {
        let kind = round % ROUNDS_PER_SPECIMEN;
        if kind != PROMPT && kind != SLOW {
            return std::future::pending().await;
        }
        info!(%observer, peer = %self.me, round, "Answered");
        if kind == SLOW {
            sleep(Duration::from_millis(60)).await;
        }
    }
}

pub(crate) fn start(node: Node) {
    let me = node.id().server().expect("only servers are started");
    let actor = Actor { node: node.clone(), me };
    node.serve(actor.clone().serve());
    tokio::spawn(actor.act());
}

impl Actor {
    async fn act(self) {
        let start = Instant::now();
        for (number, specimen) in (1..).zip(&SPECIMENS) {
            let Some(steps) = specimen.steps.get(usize::from(self.me.0) - 1) else { return };
            sleep_until(start + Duration::from_secs(number)).await;
            // Reports also show the preceding events, which belong to another detector.
            info!("Detector {number} begins");
            for step in *steps {
                self.perform(*step, number * ROUNDS_PER_SPECIMEN).await;
            }
        }
    }

    async fn perform(&self, step: Step, base: u64) {
        match step {
            Pinged(peer, round) => {
                self.record("Pinged", peer, base + round);
                tokio::spawn(self.clone().call(peer, base + round));
            }
            Ping(peer, round) => {
                self.record("Pinged", peer, base + round);
                self.clone().call(peer, base + round).await;
                self.record("Ended", peer, base + round);
            }
            Ended(peer, round) => self.record("Ended", peer, base + round),
            Suspected(peer, round) => self.record("Suspected", peer, base + round),
            Trusted(peer, round) => self.record("Trusted", peer, base + round),
            Wait(ms) => sleep(Duration::from_millis(ms)).await,
        }
    }

    fn record(&self, name: &str, peer: u8, round: u64) {
        info!(observer = %self.me, peer = %Server(peer), round, "{name}");
    }

    async fn call(self, peer: u8, round: u64) {
        let stub = PeerClient::from(self.node.connect(Server(peer)));
        // The script already says what the observer does next.
        let _ = timeout(Duration::from_millis(100), stub.knock(context(), self.me, round)).await;
    }
}

pub(crate) static EVIDENCE: Procedure<(), Rule> =
    Procedure { name: "evidence", run: |_, ()| Box::pin(async { lab0a::ordering::evidence() }) };
pub(crate) static COMPLETION: Procedure<(), Rule> = Procedure {
    name: "completion",
    run: |_, ()| Box::pin(async { lab0a::ordering::completion() }),
};

/// The test's event that carries the student's rule.
const SUBMITTED: &str = "Your rule";

pub(crate) async fn test_evidence(cluster: Cluster) {
    submit(&cluster, &EVIDENCE).await;
}

pub(crate) async fn test_completion(cluster: Cluster) {
    submit(&cluster, &COMPLETION).await;
}

async fn submit(cluster: &Cluster, procedure: &Procedure<(), Rule>) {
    let rule = serde_json::to_value(cluster.call(procedure, ()).await).expect("a rule is a string");
    info!(definition = rule.as_str(), "{SUBMITTED}");
    sleep(Duration::from_secs(SPECIMENS.len() as u64 + 1)).await;
}

const DESCRIPTION: &str = "Your rule accepts every correct detector, and rejects every faulty one.";

pub(crate) fn evidence_verdicts() -> Rule {
    Rule::named("your-rule", DESCRIPTION).check(|trace| check_verdicts(trace, Broken::Evidence))
}

pub(crate) fn completion_verdicts() -> Rule {
    Rule::named("your-rule", DESCRIPTION).check(|trace| check_verdicts(trace, Broken::Completion))
}

fn check_verdicts(trace: &Trace<'_>, tested: Broken) -> Result<usize, Violation> {
    let is_submission =
        |event: &&Event| event.name == SUBMITTED && event.node == protocol::NodeId::Run;
    let Some(submission) = trace.events.iter().find(is_submission) else { return Ok(0) };
    if !trace.is_complete {
        return Ok(0);
    }
    let rule: Rule = submission.get("definition")?;

    for (number, specimen) in (1..).zip(&SPECIMENS) {
        // Only the servers are the test's own.
        let part = trace.filtered(|event| {
            let round = event.get::<u64>("round").unwrap_or(0);
            event.node.server().is_some() && round / ROUNDS_PER_SPECIMEN == number
        });
        match (specimen.fault, rule.apply(&part)) {
            (Some((broken, _)), _) if broken != tested => {}
            (_, Err(error)) if error.is_undecided => {
                let violation = Violation::new(format!("Cannot use your rule: {}", error.message));
                return Err(with_ping(violation, &part, subject(&part, tested)));
            }
            (None, Err(mut violation)) => {
                violation.message =
                    format!("Your rule rejects a correct detector: {}", violation.message);
                let at = violation.witnesses.first().map(|witness| witness.at);
                let rejected = part.events.iter().find(|event| Some(event.stamp()) == at);
                return Err(with_ping(violation, &part, rejected));
            }
            (Some((_, fault)), Ok(_)) => {
                let mut violation =
                    Violation::new(format!("Your rule accepts a faulty detector: {fault}."));
                let faulty = subject(&part, tested).map(Event::stamp);
                for event in &part.events {
                    let note =
                        if Some(event.stamp()) == faulty { "should be rejected" } else { "" };
                    violation = violation.shown_by(event, note);
                }
                return Err(violation);
            }
            (None, Ok(_)) | (Some(_), Err(_)) => {}
        }
    }
    Ok(SPECIMENS.len())
}

/// Returns s1's first event that the rule must check. In a faulty detector, it breaks the rule.
fn subject<'a>(detector: &'a Trace<'_>, tested: Broken) -> Option<&'a Event> {
    let name = match tested {
        Broken::Evidence => "Trusted",
        Broken::Completion => "Pinged",
    };
    detector.events.iter().find(|event| event.name == name && event.node == Server(1).into())
}

/// Adds all events of the ping that `event` belongs to.
fn with_ping(mut violation: Violation, detector: &Trace<'_>, event: Option<&Event>) -> Violation {
    let Some(event) = event else { return violation };
    for other in &detector.events {
        let is_equal = |field| other.fields.get(field) == event.fields.get(field);
        let is_shown = violation.witnesses.iter().any(|witness| witness.at == other.stamp());
        if ["observer", "peer", "round"].into_iter().all(is_equal) && !is_shown {
            violation = violation.shown_by(other, "");
        }
    }
    violation
}
