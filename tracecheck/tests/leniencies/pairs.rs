//! Leniencies whose two traces differ in a single value: first the one inside, then the one beyond.

use crate::script::{INITIAL_STATE, Script, absent, c, cas, done, frozen, get, op, put, s};
use crate::script::{served, swapped, value};
use tracecheck::schema::{Event, GroupId, KvKind, KvOutcome, Node, Op, client_ids};
use tracecheck::{Offline, Verdict, Verdicts, judge_text};

const OP: Op = Op { client_id: 1, op_id: 1 };
const NEXT: Op = Op { client_id: 1, op_id: 2 };
const FAILED: KvOutcome = KvOutcome::Failed {};
/// A configuration's number, and the owner of the shard.
type Config = (u64, u8);
/// The layout while the shard moves from g1 to g2, and afterwards.
const STAGES: [(Config, Option<Config>); 2] = [((1, 1), Some((2, 2))), ((2, 2), None)];

/// Continues `start` with each value. The first trace must violate no rule, and the second `rule`.
#[track_caller]
fn pair<T>(
    rule: &str,
    start: &Script,
    values: [T; 2],
    rest: impl Fn(&mut Script, T) -> &mut Script,
) {
    let [inside, beyond] = values.map(|value| judge(&rest(&mut start.clone(), value).stopped()));
    check(rule, &inside, &beyond);
}

fn judge(script: &Script) -> Verdicts {
    judge_text(&script.text()).expect("the script is a valid trace").1
}

#[track_caller]
fn check(rule: &str, inside: &Verdicts, beyond: &Verdicts) {
    assert_eq!(inside.failed().next(), None);
    assert!(matches!(inside.get(rule), Some(Verdict::Pass(_) | Verdict::Vacuous)), "{inside:?}");
    assert!(matches!(beyond.get(rule), Some(Verdict::Fail(_))), "{:?}", beyond.get(rule));
}

/// A project's server records its group and then starts Raft, at any time.
fn starts_raft(run: &mut Script, server: u8) -> &mut Script {
    let group = if server <= 3 { [1, 2, 3] } else { [4, 5, 6] };
    let servers = group.map(s).to_vec();
    run.emit(s(server), Event::GroupFormed { group: GroupId(group[0]), servers }).start(server)
}

#[test]
fn servers_of_projects() {
    let mut project = (1..=6).fold(Script::of(6), Script::scripted);
    project.each([1, 2], starts_raft);
    // A server is not judged before it starts Raft, in any incarnation.
    let declare = || Event::ServerFail { server_id: s(1) };
    pair("C2", &project, [3, 2], |run, server| run.record(server, declare()));
    project.crash(2).new_incarnation(s(2));
    pair("C2", &project, [None, Some(2)], |run, started| {
        run.each(started, starts_raft).record(2, declare())
    });
    pair("S1", &project, [2, 1], starts_raft);
    // That excuses nothing in the rest of its group.
    pair("L10", &project, [3, 1], |run, server| run.snapshot(server, 1, 1, 7));
}

#[test]
fn snapshots_and_readiness() {
    // The first snapshot at an index counts as an original, unless its data has another index.
    let entries = [(1, 1, 0), (2, 1, 12)];
    pair("L12", &Script::committed(&entries), [8, 7], |run, digest| {
        run.take_snapshot(1, 2, 1, 7).snapshot(1, 1, 1, digest)
    });
    // A simulated server need not report, may be the coordinator, and is not judged.
    let simulated = Script::started(3).scripted(3);
    pair("C1", &simulated, [[1, 2], [1, 3]], |run, joined| run.joins(&joined).ready());
    pair("C2", &simulated, [3, 2], |run, n| run.record(n, Event::ServerFail { server_id: s(1) }));
    // A server that is not a voter is required only once it has started.
    let three_voters = Script::of(4).with_voters(3).each(1..=3, Script::start).clone();
    pair("C1", &three_voters, [None, Some(4)], |run, started| {
        run.each(started, Script::start).election(1, 2, 1).joins(&[1, 2, 3]).ready()
    });
    // A coordinator cannot know that it has been replaced until a message tells it.
    pair("C2", Script::with_leader().election(2, 3, 2), [3, 1], |run, informed| {
        run.heartbeat(2, informed, 2).record(1, Event::ServerFail { server_id: s(3) })
    });
    // The records of different processes are ordered only by messages.
    let [inside, beyond] = [false, true].map(|is_ordered| {
        let mut run = Script::with_leader();
        let invoked = run.joins(&[1, 2, 3]).begin(1).invoke(OP, &get("x")).last().at;
        run.ready().last().cause = is_ordered.then_some(invoked);
        let mut judge = Offline::merging(&run.header);
        for (line, record) in (1..).zip(run.closed().records) {
            judge.push(line, record);
        }
        judge.finish(false).0
    });
    check("C1", &inside, &beyond);
}

#[test]
fn clients_and_requests() {
    let (clerk, call) = (Script::clerk(), put("x", "a"));
    // Only clients record a start and a stop, and a controller's crash counts as its stop.
    let unavailable = || Event::Unavailable { server_id: s(2) };
    pair("K1", &clerk, [s(1).into(), c(2)], |run, node| run.emit(node, unavailable()));
    let [inside, beyond] = [Event::ControllerCrash {}, unavailable()]
        .map(|last| judge(&clerk.clone().emit(c(1), last).end()));
    check("K2", &inside, &beyond);
    // The commands that a controller sends to groups are not among its events as a client.
    let command = Event::ShardSend { to: s(1).into(), shard: 3, what: "Delete".to_owned() };
    pair("K2", &clerk, [command, unavailable()], |run, event| run.finish(1).emit(c(1), event));
    // A simulated server may respond without recording anything.
    let arrived = clerk.clone().arrives(OP, &call, 1).clone();
    pair("K3", &arrived, [vec![s(3)], vec![]], |run, scripted| {
        run.header.scripted = scripted;
        run.result(1, OP, &call, FAILED).returns(OP, done())
    });
    for rule in ["K3", "K5", "K7"] {
        pair(rule, &arrived.clone().scripted(3), [3, 2], |run, server| {
            run.received(server, OP, &call).executes(server, (1, 9), OP, &get("x"), done())
        });
    }
    // A result is compared only if a server has recorded one.
    pair("K3", &arrived, [None, Some(FAILED)], |run, recorded| {
        run.each(recorded, |run, outcome| run.result(1, OP, &call, outcome)).returns(OP, done())
    });
}

#[test]
fn operations() {
    let call = put("x", "a");
    let arrived = Script::clerk().arrives(OP, &call, 1).clone();
    // A refusal is harmless if the client retries.
    pair("K6", &arrived, [done(), FAILED], |run, returned| {
        run.result(1, OP, &call, FAILED).executes(1, (1, 9), OP, &call, done());
        run.result(1, OP, &call, done()).returns(OP, returned)
    });
    // A request may still be in flight when its operation returns.
    pair("K7", &arrived, [s(1).into(), c(1)], |run, sender: Node| {
        run.returns(OP, KvOutcome::Unknown {}).kv_send(sender, KvKind::Request, s(2), OP)
    });
    // A real server acts as the client only with its own IDs, and only untraced clients are exempt.
    let own = |server| op(client_ids(server)[1].clone().next().expect("it has IDs"), 1);
    let (real_ns, simulated_ns) = (u64::MAX, 1 << 40);
    for (rule, other) in [("K3", own(2)), ("K7", NEXT)] {
        for beyond in [(other, real_ns), (own(1), simulated_ns)] {
            pair(rule, &arrived, [(own(1), real_ns), beyond], |run, (op, t_ns)| {
                run.received(1, op, &call).then(|run| run.last().t_ns = t_ns)
            });
        }
    }
}

#[test]
fn reads_and_applied_entries() {
    let read = get("x");
    // A server may relay the coordinator's response without having applied the log.
    let mut relayed = Script::coordinated();
    relayed.commits((2, 1, 12)).arrives(OP, &read, 3).forward(3, 1, OP, &read);
    relayed.confirm_leadership(2).read_point(1, 2).result(1, OP, &read, value(""));
    pair("K4", relayed.answer_forward(1, 3, OP), ["", "a"], |run, observed| {
        run.result(3, OP, &read, value(observed))
    });
    // A service never receives a no-op, so it need not have applied one.
    pair("K4", &Script::coordinated(), [0, 12], |run, operation| {
        let entry = [(2, 1, operation)];
        run.write(1, &entry).replicate(1, 2, 1, (1, 1), &entry).commit(1, 1, &entry);
        run.arrives(OP, &read, 1).confirm_leadership(2).read_point(1, 2);
        run.result(1, OP, &read, value(""))
    });
    // Only with Raft must an entry have been applied. Of the real store, only the order is judged.
    let entry = || Event::StoreExecuted { index: 2, operation: 12 };
    pair("K5", &Script::of(1), [None, Some(INITIAL_STATE)], |run, state| {
        run.push(s(1), Event::ServerStart { server_id: s(1) }, state, None).emit(s(1), entry())
    });
    pair("K5", &Script::coordinated(), [12, 13], |run, applied| {
        run.commits((2, 1, applied)).emit(s(1), entry())
    });
    // Without a recorded execution, there is nothing to compare a value with.
    pair("K5", Script::clerk().arrives(OP, &read, 1), [None, Some(1)], |run, server| {
        run.each(server, |run, server| run.executes(server, (1, 11), OP, &read, value("")));
        run.result(1, OP, &read, value("a"))
    });
}

#[test]
fn executions() {
    let (write, read) = (put("x", "a"), get("x"));
    let mut executed = Script::clerk();
    executed.begin(2).invoke(op(2, 1), &read).executes(1, (1, 21), op(2, 1), &read, value(""));
    executed.invoke(OP, &write).executes(1, (2, 11), OP, &write, done());
    // A repeated get may return its first result, or read again.
    for observed in ["", "a"] {
        pair("K5", &executed, [observed, "b"], |run, observed| {
            run.executes(1, (3, 21), op(2, 1), &read, value(observed))
        });
    }
    // A client no longer waits for the result of an earlier operation.
    executed.returns(OP, done()).invoke(NEXT, &put("x", "b"));
    executed.executes(1, (3, 12), NEXT, &put("x", "b"), done());
    pair("K5", &executed, [(OP, "a"), (NEXT, "b")], |run, (op, written)| {
        run.executes(1, (4, 10 + op.op_id), op, &put("x", written), KvOutcome::Unknown {})
    });
    // K4 and K6 judge whether a value is recent enough.
    executed.request(op(2, 1), 1).received(1, op(2, 1), &read);
    pair("K5", &executed, ["a", "c"], |run, seen| run.result(1, op(2, 1), &read, value(seen)));
    // To bound its memory, the judge keeps 1,024 applied entries until a service executes one.
    pair("K5", &Script::coordinated(), [1025, 1024], |run, count: u64| {
        run.each(2..count + 2, |run, index| run.commits((index, 1, 12)));
        run.invoke(OP, &write).executes(1, (2, 13), OP, &write, done())
    });
}

#[test]
fn operations_on_shards() {
    let swap = cas("k3", "", "a");
    let write = (OP, &swap);
    let invoked = Script::sharded().begin(1).invoke(OP, &swap).clone();
    // A group may refuse a write if nothing changes, unless the shard is its own and not moving.
    pair("G1", invoked.clone().freezes(""), [FAILED, swapped(false)], |run, outcome| {
        run.operation((11, 3), write, outcome, frozen(""))
    });
    let installed = invoked.clone().freezes("").command(21, 1, ("Install", 2), served("")).clone();
    pair("G2", &installed, ["", "a"].map(served), |run, after| {
        run.operation((21, 2), write, FAILED, after)
    });
    pair("G6", &installed, STAGES, |run, (current, next)| {
        run.layout(current, next).operation((21, 2), write, FAILED, served(""))
    });
    // A frozen shard may answer a retry, with any result, if nothing changes.
    let mut executed = invoked.clone();
    executed.operation((11, 1), write, swapped(true), served("a"));
    pair("G1", executed.clone().freezes("a"), ["a", "b"], |run, after| {
        run.operation((11, 3), write, swapped(false), frozen(after))
    });
    // Once its client has moved on, a write may have any result, whether or not it was executed.
    let later = put("k3", "b");
    for mut start in [invoked, executed] {
        start.returns(OP, KvOutcome::Unknown {}).invoke(NEXT, &later);
        start.operation((11, 2), (NEXT, &later), done(), served("b"));
        pair("G2", &start, ["b", "a"], |run, after| {
            run.operation((11, 3), write, KvOutcome::Unknown {}, served(after))
        });
    }
}

#[test]
fn moves_of_shards() {
    let moving = Script::sharded().freezes("").clone();
    // Both owners may store a shard during its move. Its data matters once it is the only copy.
    pair("G2", &moving, ["", "a"], |run, copy| {
        run.command(21, 1, ("Install", 2), frozen(copy)).command(11, 3, ("Delete", 2), absent())
    });
    pair("G2", &moving, [frozen("a"), served("a")], |run, copy| {
        run.command(21, 1, ("Install", 2), copy)
    });
    pair("G3", &Script::sharded(), [2, 3], |run, next_owner| {
        run.layout((1, 1), Some((2, next_owner))).command(21, 1, ("Install", 2), frozen(""))
    });
    // The old copy may outlast the change, and the old owner may serve it again until then.
    let installed = moving.clone().command(21, 1, ("Install", 2), served("")).clone();
    pair("G3", &installed, STAGES, |run, (current, next)| {
        run.layout(current, next).emit(Node::Run, Event::ShardsSettled {})
    });
    pair("G1", &moving, STAGES, |run, (current, next)| {
        run.layout(current, next).command(11, 3, ("Thaw", 2), served(""))
    });
    // One write may complete a change and begin the next.
    pair("G4", &installed, [3, 4], |run, next| run.layout((2, 2), Some((next, 1))));
    // The first layout has no predecessor, and a group need not start with a shard that is moving.
    pair("G4", &Script::groups(), [None, Some((1, 1))], |run, earlier| {
        run.each(earlier, |run, config| run.layout(config, None)).layout((5, 1), None)
    });
    pair("G6", &Script::groups(), [1, 2], |run, owner| {
        run.layout((1, owner), Some((2, 2))).loads(21, 0, absent())
    });
    // The first server to execute an entry defines the group's state.
    pair("G5", &installed, [3, 2], |run, index| run.command(12, index, ("Delete", 2), absent()));
}
