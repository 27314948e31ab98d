//! Traces for each rule, with the expected verdicts.
//!
//! Each rule's first failing trace also serves as its example in the catalogue.

mod answers;
mod appends;
mod campaigns;
mod changes;
mod clients;
mod commits;
mod design;
mod durability;
mod execution;
mod grants;
mod handling;
mod identity;
mod integrity;
mod linearizability;
mod logs;
mod members;
mod reads;
mod restarts;
mod servers;
mod shards;
mod snapshots;
mod system;
mod terms;
mod votes;
mod wins;

use crate::script::Script;

/// The expected verdict.
#[derive(Clone, Debug)]
pub(crate) enum Expect {
    /// The rule holds, with this many obligations met.
    Pass(u64),
    Vacuous,
    /// The sentence, and the witnesses in the form `s1#2 note`.
    Fail(&'static str, &'static [&'static str]),
    /// A substring of the reason.
    Unknown(&'static str),
}

/// A trace and the expected verdict of one rule.
pub(crate) struct Case {
    pub(crate) rule: &'static str,
    pub(crate) name: &'static str,
    pub(crate) script: Script,
    pub(crate) expect: Expect,
}

impl Case {
    pub(crate) fn fails(&self) -> bool {
        matches!(self.expect, Expect::Fail(..))
    }
}

/// The cases of one rule, each with a name, a trace and the expected verdict.
pub(crate) struct Cases {
    rule: &'static str,
    all: Vec<Case>,
}

impl Cases {
    pub(crate) fn of(rule: &'static str) -> Cases {
        Cases { rule, all: vec![] }
    }

    fn add(mut self, name: &'static str, script: Script, expect: Expect) -> Cases {
        self.all.push(Case { rule: self.rule, name, script, expect });
        self
    }

    pub(crate) fn pass(self, name: &'static str, script: Script, met_count: u64) -> Cases {
        self.add(name, script, Expect::Pass(met_count))
    }

    pub(crate) fn vacuous(self, name: &'static str, script: Script) -> Cases {
        self.add(name, script, Expect::Vacuous)
    }

    pub(crate) fn fail(
        self,
        name: &'static str,
        script: Script,
        message: &'static str,
        witnesses: &'static [&'static str],
    ) -> Cases {
        self.add(name, script, Expect::Fail(message, witnesses))
    }

    pub(crate) fn unknown(
        self,
        name: &'static str,
        script: Script,
        substring: &'static str,
    ) -> Cases {
        self.add(name, script, Expect::Unknown(substring))
    }
}

/// Returns every case of every rule.
pub(crate) fn all() -> Vec<Case> {
    let groups = [
        integrity::cases(),
        servers::cases(),
        terms::cases(),
        votes::cases(),
        wins::cases(),
        grants::cases(),
        campaigns::cases(),
        durability::cases(),
        appends::cases(),
        commits::cases(),
        logs::cases(),
        restarts::cases(),
        snapshots::cases(),
        members::cases(),
        changes::cases(),
        shards::cases(),
        system::cases(),
        clients::cases(),
        handling::cases(),
        answers::cases(),
        reads::cases(),
        execution::cases(),
        linearizability::cases(),
        design::cases(),
        identity::cases(),
    ];
    groups.into_iter().flatten().flat_map(|cases| cases.all).collect()
}

/// Returns the first trace that violates the rule.
pub(crate) fn violating_trace(rule: &str) -> Script {
    let case = all().into_iter().find(|case| case.rule == rule && case.fails());
    case.expect("every rule has a failing trace").script
}
