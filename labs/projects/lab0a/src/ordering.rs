//! Lab 0A: two rules about the order of events. The tests apply them to the kit's detectors, which
//! record these events, each with the fields `observer`, `peer` and `round`:
//!
//! | event | recorded by | when |
//! |---|---|---|
//! | `Pinged` | the observer | before it calls the peer |
//! | `Answered` | the peer | when it handles the call |
//! | `Ended` | the observer | when it stops waiting, with or without a reply |
//! | `Suspected`, `Trusted` | the observer | when it changes its mind |

use protocol::Rule;

/// Use one of the kinds of rules, not a function.
// region lab0a: State that an observer trusts a peer in a round only if that peer's answer to this ping may have reached it.
pub fn evidence() -> Rule {
    Rule::named("evidence", "A peer is trusted again only after it has answered the same ping.")
        .per(&["observer", "peer", "round"])
        .only_after("Trusted", "Answered")
}

/// Use one of the kinds of rules, not a function.
// region lab0a: State that an observer does not wait forever for any of its pings.
pub fn completion() -> Rule {
    Rule::named("completion", "Every ping ends, with or without a reply.")
        .per(&["observer", "peer", "round"])
        .leads_to("Pinged", "Ended")
}
