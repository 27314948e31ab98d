//! Says what an observer knew about a peer when its opinion was wrong. Each function returns the
//! end of a report's sentence, with the records that prove it.

use labrpc::schema::{Event, Record};
use protocol::{Server, Trace, Violation};
use std::time::Duration;

/// The records of an observer's calls to one peer, since the observer started.
#[derive(Default)]
pub(crate) struct Calls<'a> {
    sent: Vec<&'a Record>,
    failed: Vec<&'a Record>,
    replies: Vec<&'a Record>,
    /// The last request or reply from the peer.
    last_message: Option<&'a Record>,
}

fn time(record: &Record) -> Duration {
    Duration::from_nanos(record.t_ns)
}

impl<'a> Calls<'a> {
    pub(crate) fn until(trace: &Trace<'a>, observer: Server, peer: Server, last: &Record) -> Self {
        let mut calls = Calls::default();
        let records = trace.records.iter().take_while(|record| record.at != last.at);
        for record in records.filter(|record| record.server() == Some(observer)) {
            match record.event {
                Event::NodeStart {} => calls = Calls::default(),
                Event::RpcSend { ref method, .. } if protocol::is_cancellation(method) => {}
                Event::RpcSend { to, is_reply: false, .. } if to == peer.into() => {
                    calls.sent.push(record);
                }
                Event::RpcFailed { to, .. } if to == peer.into() => calls.failed.push(record),
                Event::RpcRecv { from, is_reply, .. } if from == peer.into() => {
                    calls.replies.extend(is_reply.then_some(record));
                    calls.last_message = Some(record);
                }
                _ => {}
            }
        }
        calls
    }

    /// Explains why the observer has just suspected a healthy peer.
    pub(crate) fn why_suspected(&self) -> Violation {
        let replied_at = self.replies.last().map(|reply| time(reply));
        let in_a_row = self.failed.iter().filter(|call| Some(time(call)) > replied_at).count();
        let Some(failure) = self.failed.last().filter(|_| in_a_row > 0) else {
            return Violation::new("although no call to it had failed since its last reply");
        };

        let mut message = match in_a_row {
            1 => "after a single failed call since its last reply".to_owned(),
            _ => format!("after {in_a_row} failed calls in a row"),
        };
        if let Event::RpcFailed { error, .. } = &failure.event
            && error != "no answer"
            && let Some(call) = self.sent.iter().find(|call| Some(call.at) == failure.cause)
        {
            let waited = (time(failure) - time(call)).as_millis();
            message += &format!("; it gave the last one only {waited} ms");
        }
        Violation::new(message).shown_at(failure.at, "the last failed call")
    }

    /// Explains why the observer has just trusted a silent peer.
    pub(crate) fn why_trusted(&self, now: Duration) -> Violation {
        let Some(message) = self.last_message else {
            return Violation::new("without any message from it");
        };
        let is_reply = matches!(message.event, Event::RpcRecv { is_reply: true, .. });
        let kind = if is_reply { "reply" } else { "request" };
        let age = (now - time(message)).as_millis();
        Violation::new(format!("{age} ms after a {kind} from it had arrived"))
            .shown_at(message.at, "proves only that it was alive earlier")
    }

    /// Explains why the observer has kept its opinion from `start` to `end`.
    pub(crate) fn why_unchanged(&self, start: Duration, end: Duration) -> Violation {
        let is_within = |record: &&&Record| (start..=end).contains(&time(record));
        if let Some(reply) = self.replies.iter().rfind(is_within)
            && time(reply) > start + Duration::from_millis(300)
        {
            let delay = (time(reply) - start).as_secs_f64();
            return Violation::new(format!("a reply from it had arrived after {delay:.1} s"))
                .shown_at(reply.at, "the last reply");
        }
        let Some(call) = self.sent.iter().rfind(|call| time(call) <= end) else {
            return Violation::new("it had never called that peer");
        };

        let age = (end - time(call)).as_secs_f64();
        let mut results = self.replies.iter().chain(&self.failed);
        let has_ended = results.any(|result| (time(call)..=end).contains(&time(result)));
        let message = if age >= 1.0 && has_ended {
            format!("it had not called that peer for {age:.1} s")
        } else if age >= 1.0 {
            format!("it was still waiting for its last call after {age:.1} s")
        } else {
            let failed = self.failed.iter().filter(is_within).count();
            let remark = if self.replies.is_empty() { ", and none had ever succeeded" } else { "" };
            format!("{failed} of its calls to that peer had failed in that time{remark}")
        };
        Violation::new(message).shown_at(call.at, "the last call")
    }
}
