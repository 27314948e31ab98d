//! Checks a history against any sequential model, with Lowe's just-in-time linearization ("Testing
//! for linearizability", 2017). It fails at the first response that no order explains, which is the
//! one to report.
//!
//! The judge's own checker is much faster, but relies on what gets and puts do.

use labrpc::Recorder;
use labrpc::schema::{Event, Fields, Stamp};
use protocol::Violation;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

/// A history that needs more steps is undecided. A time limit would make the verdict depend on the
/// machine.
const MAX_STEPS: usize = 1_000_000;
/// The number of earlier responses and of possible results that a report shows.
const MAX_SHOWN: usize = 3;

/// What the system would do if it were a single machine that handles one operation at a time.
pub trait Model: Clone + Ord + 'static {
    /// An operation.
    type Call: Debug;
    /// Its result.
    type Output: Clone + Ord + Debug;

    /// Executes an operation.
    fn apply(&mut self, call: &Self::Call) -> Self::Output;
}

/// What a client knows about an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// It took effect, with this result.
    Done(T),
    /// It certainly had no effect.
    Failed,
    /// It may have taken effect, or may still do so.
    Unknown,
}

struct Operation<M: Model> {
    call: M::Call,
    invoked_at: Stamp,
    outcome: Outcome<M::Output>,
}

struct Log<M: Model> {
    operations: Vec<Operation<M>>,
    /// The responses in order: the operation, the number of operations invoked so far, and the
    /// record.
    responses: Vec<(usize, usize, Stamp)>,
}

/// The clients' operations on one object. Clones refer to the same history.
#[derive(Clone)]
pub struct History<M: Model> {
    initial: M,
    log: Rc<RefCell<Log<M>>>,
    recorder: Rc<dyn Fn() -> Recorder>,
}

/// The model's state, and the results of the operations that have taken effect but not returned.
type Configuration<M> = (M, BTreeMap<usize, <M as Model>::Output>);

impl<M: Model> History<M> {
    pub(crate) fn new(initial: M, recorder: Rc<dyn Fn() -> Recorder>) -> History<M> {
        let log = Log { operations: Vec::new(), responses: Vec::new() };
        History { initial, log: Rc::new(RefCell::new(log)), recorder }
    }

    /// Runs `operation`, which performs `call`. If it never returns, its outcome is unknown.
    pub async fn record(
        &self,
        call: M::Call,
        operation: impl Future<Output = Outcome<M::Output>>,
    ) -> Outcome<M::Output> {
        let recorder = (self.recorder)();
        let log = |name| {
            recorder.record(Event::Logged { name, fields: Fields::new(), span: None }, None, None)
        };
        let index = self.log.borrow().operations.len();
        let text = format!("{call:?}");
        let invoked = log(format!("invokes {text}"));
        self.log.borrow_mut().operations.push(Operation {
            call,
            invoked_at: invoked,
            outcome: Outcome::Unknown,
        });
        let outcome = operation.await;
        let at = log(match &outcome {
            Outcome::Done(output) => format!("{text} returns {output:?}"),
            Outcome::Failed => format!("{text} fails"),
            Outcome::Unknown => format!("{text} has an unknown outcome"),
        });
        let Log { operations, responses } = &mut *self.log.borrow_mut();
        operations[index].outcome = outcome.clone();
        responses.push((index, operations.len(), at));
        outcome
    }

    /// Returns the number of results that the model explains.
    pub(crate) fn judge(&self) -> Result<usize, Violation> {
        let Log { operations, responses } = &*self.log.borrow();
        let mut configurations: BTreeSet<Configuration<M>> =
            [(self.initial.clone(), BTreeMap::new())].into();
        let mut pending = BTreeSet::new();
        let mut invoked = 0;
        let mut steps = 0;
        let mut linearized = Vec::new();
        for &(index, count, at) in responses {
            pending.extend(
                (invoked..count).filter(|index| operations[*index].outcome != Outcome::Failed),
            );
            invoked = count;
            let Operation { call, outcome: Outcome::Done(output), invoked_at } = &operations[index]
            else {
                continue;
            };
            let mut seen = configurations.clone();
            let mut possible_results = BTreeSet::new();
            let mut queue: Vec<_> = std::mem::take(&mut configurations).into_iter().collect();
            while let Some((state, mut results)) = queue.pop() {
                if let Some(result) = results.remove(&index) {
                    configurations.extend((result == *output).then_some((state, results)));
                    possible_results.insert(result);
                    continue;
                }
                for &next in pending.iter().filter(|next| !results.contains_key(next)) {
                    let mut after = (state.clone(), results.clone());
                    after.1.insert(next, after.0.apply(&operations[next].call));
                    // An operation without a response matters only if it changes the state.
                    let is_relevant =
                        after.0 != state || operations[next].outcome != Outcome::Unknown;
                    queue.extend((is_relevant && seen.insert(after.clone())).then_some(after));
                    steps += 1;
                }
                if steps > MAX_STEPS {
                    let advice =
                        "Use fewer clients, or retry operations until their outcome is known.";
                    return Err(Violation::undecided(format!(
                        "the search gave up after {MAX_STEPS} steps. {advice}"
                    )));
                }
            }
            if configurations.is_empty() {
                let mut results: Vec<String> = possible_results
                    .iter()
                    .take(MAX_SHOWN)
                    .map(|result| format!("{result:?}"))
                    .collect();
                results.extend((possible_results.len() > MAX_SHOWN).then(|| "…".to_owned()));
                let violation = Violation::new(format!(
                    "{}'s {call:?} returned {output:?}, but in every valid order of the operations \
                     it returns {}.",
                    at.node,
                    results.join(" or ")
                ));
                let concurrent = pending
                    .iter()
                    .filter(|other| **other != index)
                    .map(|other| operations[*other].invoked_at);
                let context = linearized
                    .into_iter()
                    .rev()
                    .take(MAX_SHOWN)
                    .chain(concurrent.rev().take(MAX_SHOWN));
                let violation = context.fold(violation, |violation, at| violation.shown_at(at, ""));
                return Err(violation
                    .shown_at(*invoked_at, "")
                    .shown_at(at, "no order explains this"));
            }
            pending.remove(&index);
            linearized.push(at);
        }
        Ok(linearized.len())
    }
}
