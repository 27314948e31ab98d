//! Test cases for C1 and C2.

use super::Cases;
use crate::script::{Script, c, op, put, s};
use tracecheck::schema::{Action, Event, Node};

pub(super) fn cases() -> Vec<Cases> {
    vec![readiness_cases(), failure_report_cases()]
}

impl Script {
    /// After its last record, a server reports to the controller that it has joined.
    fn report_joined(&mut self, from: u8) -> &mut Script {
        let cause = self.last().at;
        let event = Event::Told { from: s(from), joined: true, coord_term: Some(1) };
        self.push(Node::Run, event, None, Some(cause))
    }

    pub(crate) fn ready(&mut self) -> &mut Script {
        self.emit(Node::Run, Event::SystemReady {})
    }

    /// An operation is invoked on a client.
    fn busy_client(&mut self) -> &mut Script {
        self.begin(1).invoke(op(1, 1), &put("x", "a"))
    }

    pub(crate) fn joins(&mut self, numbers: &[u8]) -> &mut Script {
        self.each(numbers, |script, number| {
            script.joining(*number).joined(*number).report_joined(*number)
        })
    }
}

#[rustfmt::skip]
fn readiness_cases() -> Cases {
    let with_joined_servers = |numbers: &[u8]| Script::with_leader().joins(numbers).clone();
    let all_joined = || with_joined_servers(&[1, 2, 3]);
    let leaderless = || Script::started(3).joins(&[1, 2, 3]).clone();
    Cases::of("C1")
        .fail("one server did not report", with_joined_servers(&[1, 2]).joining(3).joined(3).ready().end(),
            "The controller recorded SystemReady, but s3 had not reported that it had joined.",
            &["s3#3 not reported to the controller", "run#3 SystemReady is recorded"])
        .fail("one server had not joined",
            with_joined_servers(&[1, 2]).joining(3).report_joined(3).joined(3).ready().end(),
            "The controller recorded SystemReady, but s3 had reported joining before it actually \
             joined.",
            &["run#3 the report", "run#4 SystemReady is recorded"])
        .fail("no coordinator", leaderless().ready().end(),
            "The controller recorded SystemReady, but no coordinator had been elected.",
            &["run#4 SystemReady is recorded"])
        .fail("a coordinator that was not reported", leaderless().election(1, 2, 1).ready().end(),
            "The controller recorded SystemReady before it could know that a coordinator had been \
             elected.",
            &["s1#11 elected, but not reported to the controller", "run#4 SystemReady is recorded"])
        .fail("recorded twice", all_joined().ready().ready().end(),
            "The controller recorded SystemReady twice.",
            &["run#4 first", "run#5 SystemReady is recorded"])
        .fail("recorded by a server", all_joined().emit(s(1), Event::SystemReady {}).end(),
            "s1 recorded SystemReady.",
            &["s1#12 SystemReady is recorded"])
        .fail("a client started before the system was ready", all_joined().busy_client().ready().closed(),
            "An operation was invoked on c1 before SystemReady.",
            &["c1#2 the operation is invoked", "run#4 SystemReady is recorded"])
        .pass("all servers joined before a client started", all_joined().ready().busy_client().closed(), 1)
        .pass("a server that starts later does not delay the system",
            all_joined().then(|script| script.header.servers.push(s(4))).ready().end(), 1)
        .vacuous("SystemReady is not recorded", Script::with_leader().busy_client().closed())
        .unknown("the controller's records are missing", with_joined_servers(&[1, 2]).skip(Node::Run, 1).ready().end(),
            "may include a report to the controller")
}

#[rustfmt::skip]
fn failure_report_cases() -> Cases {
    let failure_report = Event::ServerFail { server_id: s(3) };
    Cases::of("C2")
        .fail("a follower declares that a server has failed",
            Script::with_leader().record(2, failure_report.clone()).end(),
            "s2 declared that s3 had failed, but s2 was a follower in term 1.",
            &["s2#5 declares that s3 has failed"])
        .fail("a candidate declares that a server has failed",
            Script::started(3).campaign(1, 1).record(1, failure_report.clone()).end(),
            "s1 declared that s3 had failed, but s1 was a candidate in term 1.",
            &["s1#6 declares that s3 has failed"])
        .fail("a client declares that a server has failed", Script::clerk().emit(c(1), failure_report.clone()).closed(),
            "c1 declared that s3 had failed, but c1 was not a server.",
            &["c1#2 declares that s3 has failed"])
        .pass("the coordinator declares that a server has failed",
            Script::with_leader().record(1, failure_report.clone())
            .end(), 1)
        .unknown("a record without its state", Script::with_leader().record(1, failure_report)
            .strip_state(Action::ServerFail).end(),
            "has no state")
}
