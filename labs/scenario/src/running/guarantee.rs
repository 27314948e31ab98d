//! Determines which sources of nondeterminism are controlled for runs in this process, and
//! describes any gaps. This is probed at run time, because it depends on the platform and the
//! build.

use crate::line::GuaranteeLine;
use crate::running::guard;
use crate::text;
use labrpc_interpose::Guarantee;
use std::sync::OnceLock;

/// Returns what is controlled in this process, as a line of machine-mode output.
pub(crate) fn line() -> &'static GuaranteeLine {
    static LINE: OnceLock<GuaranteeLine> = OnceLock::new();
    LINE.get_or_init(|| match guard::is_protection_enabled() {
        true => to_line(Guarantee::test()),
        false => GuaranteeLine {
            sentence: "RAFTLAB_UNPROTECTED is set: runs use real clocks and real randomness, and \
                       may not be reproducible."
                .to_owned(),
            ..to_line(Guarantee::default())
        },
    })
}

/// Describes the missing protection. Returns `None` if the protection is complete.
pub(crate) fn missing_protection() -> Option<&'static str> {
    let guarantee = line();
    if guarantee.protected { None } else { Some(&guarantee.sentence) }
}

fn to_line(guarantee: Guarantee) -> GuaranteeLine {
    let Guarantee { clock, randomness, hash_order, threads } = guarantee;
    let parts = [
        (clock, "the system clock"),
        (randomness, "the system's random numbers"),
        (hash_order, "the random iteration order of HashMap"),
        (threads, "threads and blocking calls"),
    ];
    let missing: Vec<&str> =
        parts.iter().filter(|(is_protected, _)| !is_protected).map(|(_, hazard)| *hazard).collect();
    let sentence = if missing.is_empty() {
        "The same seed always produces the same run, regardless of what the code calls.".to_owned()
    } else {
        format!(
            "On this machine, runs are not protected from {}. Code that only uses the kit's clock \
             and randomness, tokio and BTreeMap is still reproducible; other code may not be.",
            text::list(&missing)
        )
    };
    GuaranteeLine {
        protected: guarantee.is_complete(),
        clock,
        randomness,
        hash_order,
        threads,
        sentence,
    }
}
