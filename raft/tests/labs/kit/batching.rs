//! Tests of the kit: the core's part of group commit, which only real servers use.

use anyhow::ensure;
use raft::core::{
    AppendArgs, AppendReply, Config, Core, Durability, Effect, Input, Rep, Req, Saved, Server,
    Timer, VoteArgs, VoteReply,
};
use raft::isolated_core::AnyCore;

/// Returns the replication messages of a step, with their receivers.
fn step(core: &mut Core, input: Input, precedes_proposal: bool) -> Vec<(Server, AppendArgs)> {
    let mut effects = Vec::new();
    if precedes_proposal {
        AnyCore::step_before_proposal(core, input, &mut effects);
    } else {
        core.step(input, &mut effects);
    }
    let message = |effect| match effect {
        Effect::Send { to, req: Req::Append(args), .. }
            if args.prev_index > 0 || !args.entries.is_empty() =>
        {
            Some((to, args))
        }
        _ => None,
    };
    effects.into_iter().filter_map(message).collect()
}

/// Each follower gets one message per group, with the commit index of the previous group,
/// whichever replies first. A slot that leaked would stall a later group.
pub(super) fn a_group_shares_one_message() -> anyhow::Result<()> {
    let config = Config::new([1, 2, 3].map(Server), Durability::Assumed);
    let (mut core, _) = Core::restore(Server(1), config, Saved::default());
    let args = VoteArgs { term: 1, candidate: Server(1), last_index: 0, last_term: 0 };
    let reply = |from, req, rep| Input::Reply { from, req, rep: Some(rep), late: false };
    let granted = |term| VoteReply { term, granted: true };
    step(&mut core, Input::Timer(Timer::Election), false);
    step(&mut core, reply(Server(2), Req::PreVote(args), Rep::PreVote(granted(0))), false);
    let mut sent = step(&mut core, reply(Server(2), Req::Vote(args), Rep::Vote(granted(1))), false);

    for group in 0..6 {
        let committed = core.state().last_index;
        if group % 2 == 1 {
            sent.reverse();
        }
        for (from, args) in sent {
            let accepted = Rep::Append(AppendReply { term: 1, success: true, conflict: None });
            let early = step(&mut core, reply(from, Req::Append(args), accepted), true);
            ensure!(early.is_empty(), "group {group}: a reply sent {early:?}");
        }
        let propose = |id| Input::Propose { id, command: vec![1] };
        for id in 0..4 {
            let early = step(&mut core, propose(id), true);
            ensure!(early.is_empty(), "group {group}: proposal {id} sent {early:?}");
        }
        sent = step(&mut core, propose(4), false);
        let is_whole = |args: &AppendArgs| args.entries.len() == 5 && args.commit == committed;
        ensure!(sent.len() == 2 && sent.iter().all(|(_, args)| is_whole(args)), "{sent:?}");
    }
    Ok(())
}
