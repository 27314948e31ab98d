//! Tests of the kit: the driver and its handle, in situations that only real servers are in.

use anyhow::{Context, ensure};
use labrpc::Host;
use labrpc::real::{self, FileDisk, HostOptions, RealHost};
use raft::core::{
    Config, Core, Durability, Effect, Hard, Input, Rep, Req, Saved, Server, Timer, VoteArgs,
    VoteReply, Write,
};
use raft::storage::Storage;
use raft::{ProposeError, Raft, sanity};
use std::rc::Rc;
use std::time::Duration;

const S1: Server = Server(1);
const S2: Server = Server(2);

/// Starts a single server whose disk already contains a term, and runs `test` on it.
fn with_server(
    test: impl AsyncFnOnce(Rc<RealHost>, Raft) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let disk = FileDisk::open(folder.path())?;
    real::run(async {
        let host = RealHost::new(S1.into(), disk, HostOptions::default())?;
        let mut store = Box::new(Storage::open(host.disk())?);
        store.write(Write::Hard(Hard { term: 1, vote: None }));
        store.sync().await?;
        let config = Config::new([S1], Durability::Real);
        let raft = Raft::start_from(host.clone(), S1, [], config, store, Box::new(|_| {}))?;
        let result = tokio::time::timeout(Duration::from_secs(10), test(host, raft)).await;
        result.context("a request was not answered")?
    })?
}

pub(super) fn handle_fails_after_a_stop() -> anyhow::Result<()> {
    with_server(async |host, raft| {
        host.end();
        // The first request is queued before the driver's task is dropped, the others afterwards.
        ensure!(raft.propose(vec![1]).await == Err(ProposeError::Gone));
        ensure!(raft.read().await == Err(ProposeError::Gone));
        ensure!(raft.transfer(None).await.is_err());
        Ok(())
    })
}

pub(super) fn handle_knows_the_log_size_at_start() -> anyhow::Result<()> {
    with_server(async |host, raft| {
        let (reported, size) = (raft.live_bytes(), host.disk().size());
        ensure!(reported == size, "the server reports {reported} bytes, but its disk has {size}");
        Ok(())
    })
}

/// A leader steps down while thousands of reads wait, or ends a transfer with thousands of
/// proposals held back. Neither is an infinite loop, but as many timers are.
pub(super) fn one_step_may_answer_many_requests() -> anyhow::Result<()> {
    let mut rejected = Vec::new();
    for timer in [Timer::Quorum, Timer::Transfer] {
        let mut core = leader_of_two();
        let mut effects = Vec::new();
        core.step(Input::Transfer { id: 0, to: Some(S2) }, &mut effects);
        for id in 1..=12_000 {
            let request = match timer {
                Timer::Quorum => Input::Read { id },
                _ => Input::Propose { id, command: vec![1] },
            };
            core.step(request, &mut effects);
        }

        effects.clear();
        core.step(Input::Timer(timer), &mut effects);
        ensure!(effects.len() > 12_000, "{timer:?}: the step did not answer the requests");
        rejected.extend(sanity::check(S1, &effects, |_| true, |_| None).err());
    }
    ensure!(rejected.is_empty(), "{rejected:?}");

    let flood = vec![Effect::StopTimer(Timer::Election); 12_000];
    ensure!(sanity::check(S1, &flood, |_| true, |_| None).is_err(), "a flood was accepted");
    Ok(())
}

fn leader_of_two() -> Core {
    let config = Config { members: true, ..Config::new([S1, S2], Durability::Assumed) };
    let (mut core, mut effects) = Core::restore(S1, config, Saved::default());
    let args = VoteArgs { term: 1, candidate: S1, last_index: 0, last_term: 0 };
    let reply = |req, rep| Input::Reply { from: S2, req, rep: Some(rep), late: false };
    let granted = |term| VoteReply { term, granted: true };
    core.step(Input::Timer(Timer::Election), &mut effects);
    core.step(reply(Req::PreVote(args), Rep::PreVote(granted(0))), &mut effects);
    core.step(reply(Req::Vote(args), Rep::Vote(granted(1))), &mut effects);
    core
}
