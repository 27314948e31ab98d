//! Sends one message to another server and reports the reply to the driver.
//!
//! A message's payload is never copied unless the reply times out.

use crate::core::{AppendArgs, Index, InstallArgs, Rep, Req, Server};
use crate::inflight::Inflight;
use crate::rpc::RaftEnd;
use crate::shared::{InboxItem, Shared};
use labrpc::Host;
use labrpc::schema::Stamp;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

/// Another server: the connection to it and the state of its in-flight messages.
#[derive(Clone)]
pub(crate) struct Peer {
    pub(crate) server: Server,
    pub(crate) end: RaftEnd,
    pub(crate) inflight: Rc<Inflight>,
}

/// Returns the last index that a reply acknowledges, or 0.
pub(crate) fn acknowledged_index(req: &Req, rep: &Rep) -> Index {
    match (req, rep) {
        (Req::Append(args), Rep::Append(rep)) if rep.success => {
            args.prev_index + args.entries.len() as Index
        }
        (Req::Install(args), Rep::Install(rep)) if rep.installed => args.last_index,
        _ => 0,
    }
}

/// Calls a peer and puts the reply, or the failure, into the inbox.
///
/// A replication message that times out is reported as failed, so that the leader resends it. If
/// the reply arrives later, it is still used.
pub(crate) async fn call(
    host: Rc<dyn Host>,
    shared: Rc<Shared>,
    peer: Peer,
    stamp: Option<Stamp>,
    req: Req,
) {
    let Peer { server: from, end, inflight } = peer;
    let is_replication = req.replicates();
    let bytes = req.bytes();
    let rpc = req.into_rpc();

    // Only a replication message counts as in flight, and only it has a timeout.
    let sent = host.now();
    let in_flight = if is_replication { Some(inflight.record_send(bytes)) } else { None };

    // Wait for the answer. If the timeout comes first, report a failure and keep waiting.
    let mut late = false;
    let result = {
        let mut answer = pin!(end.call_borrowed(stamp, &rpc));
        let mut timeout =
            in_flight.as_ref().map(|message| host.sleep_until(sent + message.timeout));
        let timely_answer = poll_fn(|cx| {
            if let Poll::Ready(result) = answer.as_mut().poll(cx) {
                return Poll::Ready(Some(result));
            }
            let Some(timeout) = &mut timeout else { return Poll::Pending };
            timeout.as_mut().poll(cx).map(|()| None)
        });
        match timely_answer.await {
            Some(result) => result,
            None => {
                shared.push(failure(from, Req::copy_request(&rpc)));
                late = true;
                answer.await
            }
        }
    };

    // Measure the throughput with replication messages, and the latency with all others. A follower
    // may delay its reply to a replication message on purpose, which would inflate the latency.
    let round_trip = if result.is_ok() { Some(host.now() - sent) } else { None };
    if let Some(message) = &in_flight {
        inflight.record_completion(message, round_trip);
    } else if let Some(round_trip) = round_trip {
        shared.record_round_trip(from, round_trip);
    }

    match result {
        Ok((cause, response)) => {
            let req = Req::from_rpc(rpc);
            let rep = Rep::from_rpc(response);
            if let Some(round_trip) = round_trip {
                shared.vote_time.record(&rep, &shared.state.get(), round_trip, sent + round_trip);
            }
            shared.push(InboxItem::Reply { from, req, rep: Some(rep), cause, late });
        }
        // A late call was already reported as failed when it timed out. Only replication messages
        // are reported as failed at all.
        Err(_) if late || !is_replication => {}
        Err(_) => shared.push(failure(from, Req::from_rpc(rpc))),
    }
}

/// Returns the inbox item that reports a call to server `from` as failed.
fn failure(from: Server, req: Req) -> InboxItem {
    InboxItem::Reply { from, req, rep: None, cause: None, late: false }
}

/// Returns a copy of a request without its entries or snapshot data.
pub(crate) fn without_payload(req: &Req) -> Req {
    match req {
        Req::Append(args) => Req::Append(AppendArgs { entries: Vec::new(), ..*args }),
        Req::Install(args) => Req::Install(InstallArgs { data: Vec::new(), ..*args }),
        Req::PreVote(_) | Req::Vote(_) | Req::VoteNow(_) | Req::TimeoutNow(_) => req.clone(),
    }
}
