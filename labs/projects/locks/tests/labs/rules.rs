//! The tests of your rules. The events are yours, so the tests cannot know what they mean. Instead,
//! a rule must accept a run of your code, and reject it once the events of one stretch are removed.

use crate::faults::{LONG, Lab};
use crate::stories::{QUICK, S2, S3, S4};
use crate::world::{KIT_EVENTS, Level, SECOND, Step};
use locks::LOCK_SERVER;
use protocol::{Event, NodeId, Rule, Server, Trace, Violation};
use protocol_sim::{Cluster, Procedure};
use tokio::time::sleep;
use tracing::info;

pub(crate) static GRANTED_FIRST: Procedure<(), Rule> = Procedure {
    name: "granted_first",
    run: |_, ()| Box::pin(async { locks::locking::granted_first() }),
};
pub(crate) static GRANTS_END: Procedure<(), Rule> =
    Procedure { name: "grants_end", run: |_, ()| Box::pin(async { locks::locking::grants_end() }) };

/// The test's events. The first carries the student's rule.
const SUBMITTED: &str = "Your rule";
const STRETCH_BEGINS: &str = "The stretch begins";
const STRETCH_ENDS: &str = "The stretch ends";
const MAX_REMOVED_SHOWN: usize = 4;

/// Records the rule. Then each worker has a turn, so that no event is new in the stretch.
async fn begin(cluster: &Cluster, procedure: &Procedure<(), Rule>) -> Lab {
    let lab = Lab::start(cluster, Level::Fencing).await;
    let rule = serde_json::to_value(cluster.call(procedure, ()).await).expect("a rule is a string");
    info!(definition = rule.as_str(), "{SUBMITTED}");
    take_turns(&lab, &[S2, S3, S4]).await;
    lab
}

async fn take_turns(lab: &Lab, workers: &[Server]) {
    for worker in workers {
        lab.give(*worker, "a", QUICK);
        lab.finish().await;
        sleep(SECOND).await;
    }
}

pub(crate) async fn grant_story(cluster: Cluster) {
    let lab = begin(&cluster, &GRANTED_FIRST).await;
    info!("{STRETCH_BEGINS}");
    lab.hold(S2, "a", QUICK).await;
    info!("{STRETCH_ENDS}");
    lab.finish().await;
    take_turns(&lab, &[S3]).await;
}

pub(crate) async fn crash_story(cluster: Cluster) {
    let lab = begin(&cluster, &GRANTS_END).await;
    lab.hold(S2, "a", LONG).await;
    sleep(QUICK).await;
    info!("{STRETCH_BEGINS}");
    lab.kill(S2);
    lab.give(S3, "a", QUICK);
    lab.reach(S3, Step::Wrote).await;
    sleep(SECOND).await;
    info!("{STRETCH_ENDS}");

    take_turns(&lab, &[S4, S3]).await;

    // A worker may keep a lock until another one wants it. So the last grant comes at the very end
    // of the run, where a rule no longer requires it to end.
    tokio::spawn(async move {
        sleep(protocol::FINAL_WINDOW).await;
        lab.give(S4, "a", QUICK);
    });
}

fn is_own(event: &Event) -> bool {
    event.node.server().is_some() && !KIT_EVENTS.contains(&&*event.name)
}

/// A complete run, with the student's rule.
struct Exam<'a> {
    trace: &'a Trace<'a>,
    rule: Rule,
    /// The positions of the events that begin and end the stretch.
    begin: usize,
    end: usize,
}

impl<'a> Exam<'a> {
    /// Returns `None` if something else has ended the run.
    fn of(trace: &'a Trace<'a>) -> Option<Exam<'a>> {
        let find = |name| {
            trace.events.iter().position(|event| event.node == NodeId::Run && event.name == name)
        };
        let rule = trace.events[find(SUBMITTED)?].get("definition").ok()?;
        let exam = Exam { trace, rule, begin: find(STRETCH_BEGINS)?, end: find(STRETCH_ENDS)? };
        trace.is_complete.then_some(exam)
    }

    /// Applies the rule to those of the student's events that `keep` selects, by position.
    fn apply(&self, keep: impl Fn(usize, &Event) -> bool) -> Result<usize, Violation> {
        let mut position = 0;
        let part = self.trace.filtered(|event| {
            position += 1;
            is_own(event) && keep(position - 1, event)
        });
        self.rule.apply(&part)
    }

    fn is_in_stretch(&self, position: usize) -> bool {
        (self.begin..self.end).contains(&position)
    }

    fn failure(&self, message: &str) -> Violation {
        let [begin, end] = [self.begin, self.end].map(|position| &self.trace.events[position]);
        Violation::new(message).shown_by(begin, "from here").shown_by(end, "to here")
    }

    fn expect_acceptance(&self) -> Result<(), Violation> {
        let Err(mut violation) = self.apply(|_, _| true) else { return Ok(()) };
        if violation.is_undecided {
            return Err(self.failure(&format!("Cannot use your rule: {}", violation.message)));
        }
        violation.message = format!("Your rule rejects a correct run: {}", violation.message);
        Err(violation)
    }

    fn expect_rejection(
        &self,
        keep: impl Fn(usize, &Event) -> bool,
        otherwise: &str,
    ) -> Result<(), Violation> {
        if self.apply(&keep).is_err_and(|violation| !violation.is_undecided) {
            return Ok(());
        }
        let mut violation = self.failure(otherwise);
        let events = self.trace.events.iter().enumerate();
        let removed = events.filter(|(position, event)| is_own(event) && !keep(*position, event));
        for (_, event) in removed.take(MAX_REMOVED_SHOWN) {
            violation = violation.shown_by(event, "removed");
        }
        Err(violation)
    }
}

const DESCRIPTION: &str =
    "Your rule accepts a run of your code, and rejects a faulty version of it.";

pub(crate) fn grant_verdicts() -> Rule {
    Rule::named("your-first-rule", DESCRIPTION).check(|trace| {
        let Some(exam) = Exam::of(trace) else { return Ok(0) };
        exam.expect_acceptance()?;
        exam.expect_rejection(
            |position, event| !exam.is_in_stretch(position) || event.node != LOCK_SERVER.into(),
            "Your rule still holds without s1's events from the start of s2's second job until its \
             read, so it would accept that s2 used the lock without a new grant.",
        )?;

        // A rule about order holds at every moment, not only in the end.
        for end in exam.begin..=exam.end {
            if exam.apply(|position, _| position < end).is_err() {
                return Err(exam.failure(
                    "Your rule rejects a run that stops during s2's second job, so it requires an \
                     event to follow, and not to come first.",
                ));
            }
        }
        Ok(1)
    })
}

pub(crate) fn crash_verdicts() -> Rule {
    Rule::named("your-second-rule", DESCRIPTION).check(|trace| {
        let Some(exam) = Exam::of(trace) else { return Ok(0) };
        exam.expect_acceptance()?;
        exam.expect_rejection(
            |position, _| position < exam.begin,
            "Your rule still holds without all events after s2's crash, so it would accept that s2 \
             keeps the lock forever.",
        )?;
        exam.expect_rejection(
            |position, _| !exam.is_in_stretch(position),
            "Your rule still holds without the events from s2's crash until s3 is done, so the end \
             of a later grant counts for s2's.",
        )?;
        Ok(1)
    })
}
