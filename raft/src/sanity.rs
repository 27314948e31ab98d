//! Rejects effects that are invalid for any algorithm, for example a timer of 0 ms, ten thousand
//! messages in one step, or a reply to an unknown request.
//!
//! Decision: the server panics with an explanation for the student before such effects are
//! recorded. Otherwise they would hang or flood the kit without violating a rule. Rejected: relying
//! on memory limits or on an unreachable branch in the kit.

use crate::core::{Call, Effect, Rep, Req, Server};

/// A step with more effects than this is treated as an infinite loop. Deliveries do not count,
/// because a restarted server may deliver its entire log in one step.
const MAX_EFFECTS: usize = 10_000;

/// Checks the effects of one step of server `me`. `peers` returns whether a server is known, and
/// `request_of` returns the pending request for a call.
///
/// # Errors
/// Returns a description of the first invalid effect, which completes the sentence "the core of s1
/// returned invalid output: …".
pub fn check<'a>(
    me: Server,
    effects: &[Effect],
    peers: impl Fn(Server) -> bool,
    request_of: impl Fn(Call) -> Option<&'a Req>,
) -> Result<(), String> {
    let deliveries = effects.iter().filter(|effect| matches!(effect, Effect::Apply { .. })).count();
    if effects.len() - deliveries > MAX_EFFECTS {
        return Err(format!(
            "a single step produced {} effects, which suggests an infinite loop",
            effects.len() - deliveries
        ));
    }

    let mut answered = Vec::new();
    for effect in effects {
        match effect {
            Effect::SetTimer(timer, range) if range.is_empty() => {
                return Err(format!(
                    "it sets its {} to a random time from the empty range {range:?} ms",
                    timer.phrase()
                ));
            }
            Effect::SetTimer(timer, range) if *range.start() == 0 => {
                return Err(format!(
                    "it sets its {} to a range that includes 0 ms, so time might never advance",
                    timer.phrase()
                ));
            }
            Effect::Send { to, req, .. } if *to == me => {
                return Err(format!("it sends {} to itself", req.kind().phrase()));
            }
            Effect::Send { to, req, .. } if !peers(*to) => {
                return Err(format!(
                    "it sends {} to {to}, which is not a peer",
                    req.kind().phrase()
                ));
            }
            Effect::Reply { call, rep } => {
                // `request_of` still finds a call that an earlier effect of this step has answered.
                let Some(req) = request_of(*call).filter(|_| !answered.contains(call)) else {
                    return Err(format!(
                        "it sends {} that no server is waiting for",
                        rep.kind().phrase()
                    ));
                };
                if !is_reply_to(req, rep) {
                    return Err(format!(
                        "it answers {} with {}",
                        req.kind().phrase(),
                        rep.kind().phrase()
                    ));
                }
                answered.push(*call);
            }
            _ => {}
        }
    }

    Ok(())
}

fn is_reply_to(req: &Req, rep: &Rep) -> bool {
    matches!(
        (req, rep),
        (Req::PreVote(_), Rep::PreVote(_))
            | (Req::Vote(_), Rep::Vote(_))
            | (Req::Append(_), Rep::Append(_))
            | (Req::Install(_), Rep::Install(_))
            | (Req::TimeoutNow(_), Rep::TimeoutNow(_))
            | (Req::VoteNow(_), Rep::Vote(_))
    )
}
