//! A weaker form of rule K3, for a trace that does not record the key/value service's messages.
//!
//! K3 normally compares what a server records about a request with the messages on the network.
//! Without those, only the order of the events can be judged: a server must record a request's
//! arrival before it forwards or answers it, and a forwarded request must arrive after it was sent.

use crate::context::Context;
use crate::needs::Detail;
use crate::rule::{End, Failure, Rule, Tally};
use rustc_hash::FxHashMap;
use tracecheck_schema::{Action, Event, Op, Record, Server, Stamp};

/// Returns the rule.
pub(crate) fn order_only() -> Box<dyn Rule> {
    Box::new(RequestOrder::default())
}

/// The state of the rule. The maps are never iterated, so their order cannot affect a verdict.
#[derive(Default)]
struct RequestOrder {
    /// The incarnation in which a server last received an operation.
    arrivals: FxHashMap<(Server, Op), u32>,
    /// The record in which one server first forwarded an operation to another.
    forwards: FxHashMap<Forward, Stamp>,
    /// Violations that a record later in the file can still refute.
    suspicions: Vec<(Excuse, Failure)>,
}

/// Another server's record that explains an event, although no cause links the two.
#[derive(Clone, Copy)]
enum Excuse {
    Forwarded(Forward),
    /// Another server received the get, and may have forwarded it without a record.
    ReceivedElsewhere(Server, Op),
}

impl Excuse {
    fn for_event(cx: &Context, server: Server, event: &Event) -> Option<Excuse> {
        match *event {
            Event::PutFwdRecvd { op, from } | Event::GetFwdRecvd { op, from }
                if !cx.coverage.shows(Detail::ForwardCauses) =>
            {
                Some(Excuse::Forwarded(Forward { from, to: server, op }))
            }
            Event::GetFwd { op, .. } | Event::GetResult { op, .. }
                if !cx.coverage.has(Action::GetFwdRecvd) =>
            {
                Some(Excuse::ReceivedElsewhere(server, op))
            }
            _ => None,
        }
    }
}

fn report(cx: &Context, failure: Failure, tally: &mut Tally) {
    tally.fail_unless_missing(cx.missing(), "an earlier step of the request", failure);
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Forward {
    from: Server,
    to: Server,
    op: Op,
}

impl RequestOrder {
    fn has_seen(&self, cx: &Context, excuse: Excuse) -> bool {
        match excuse {
            Excuse::Forwarded(forward) => self.forwards.contains_key(&forward),
            Excuse::ReceivedElsewhere(server, op) => {
                cx.has_scripted_server()
                    || cx
                        .servers_seen()
                        .any(|other| other != server && self.arrivals.contains_key(&(other, op)))
            }
        }
    }

    /// Checks that the server has recorded the arrival of `op` since its last restart.
    fn check_received(&self, server: Server, op: Op, record: &Record) -> Option<Failure> {
        if self.arrivals.get(&(server, op)) == Some(&record.at.inc) {
            return None;
        }
        Some(Failure::new(
            format!(
                "{server} recorded {} for {op}, but had not recorded the arrival of a request for \
                 it.",
                record.event.action().name()
            ),
            format!("{server} should have recorded the arrival of {op} first."),
        ))
    }

    /// Checks that `from` recorded forwarding `op` before `to` recorded its arrival.
    fn check_forwarded(&self, cx: &Context, forward: Forward, record: &Record) -> Option<Failure> {
        let Forward { from, to, op } = forward;
        let sent_at = self.forwards.get(&forward).copied();
        if sent_at.is_some_and(|sent_at| cx.order.happens_before(sent_at, record.at)) {
            return None;
        }

        let failure = Failure::new(
            format!(
                "{to} recorded {} for {op}, but no forwarded request for it had arrived from \
                 {from}.",
                record.event.action().name()
            ),
            format!("{from} should have recorded that it forwarded {op} before sending it."),
        );
        Some(failure.shown_by_all(sent_at.map(|at| (at, "a request that had not arrived yet"))))
    }
}

impl Rule for RequestOrder {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let failure = match record.event {
            Event::PutRecvd { op } | Event::GetRecvd { op } => {
                self.arrivals.insert((server, op), record.at.inc);
                return;
            }
            Event::PutFwdRecvd { op, from } | Event::GetFwdRecvd { op, from } => {
                self.arrivals.insert((server, op), record.at.inc);
                let is_get = record.event.action() == Action::GetFwdRecvd;
                if !cx.is_judged(from) || (is_get && !cx.coverage.has(Action::GetFwd)) {
                    return;
                }
                self.check_forwarded(cx, Forward { from, to: server, op }, record)
            }
            Event::PutFwd { op, to } | Event::GetFwd { op, to } => {
                self.forwards.entry(Forward { from: server, to, op }).or_insert(record.at);
                self.check_received(server, op, record)
            }
            Event::PutResult { op, .. } | Event::GetResult { op, .. } => {
                self.check_received(server, op, record)
            }
            _ => return,
        };

        let Some(failure) = failure else { return tally.met() };
        let failure = failure.shown_by(record.at, "out of order");
        match Excuse::for_event(cx, server, &record.event) {
            Some(excuse) if self.has_seen(cx, excuse) => tally.met(),
            Some(excuse) if !cx.coverage.is_ordered() => self.suspicions.push((excuse, failure)),
            _ => report(cx, failure, tally),
        }
    }

    fn finish(&mut self, cx: &Context, _: End, tally: &mut Tally) {
        for (excuse, failure) in std::mem::take(&mut self.suspicions) {
            if !self.has_seen(cx, excuse) {
                report(cx, failure, tally);
            }
        }
    }
}
