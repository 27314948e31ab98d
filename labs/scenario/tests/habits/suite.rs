//! A test suite of common habits in ordinary asynchronous Rust. Three servers call a fourth. Each
//! caller runs the habit's code, whose result determines when it sends its next call.

use super::{harmful, harmless};
use labrpc::{End, Host, Recorder, Served, incoming};
use labrpc_sim::Sim;
use scenario::line::CauseKind;
use scenario::{Run, Scenario, ScenarioResult, judged};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tracecheck_schema::{Event, Kind, Role, Server, State};

/// The server that receives the calls.
const CALLEE: Server = Server(1);
const SERVICE: &str = "habit";
/// Number of calls from each of the other servers.
const ROUNDS: u64 = 30;

const STATE: State = State {
    term: 3,
    role: Role::Follower,
    voted_for: None,
    leader_id: Some(CALLEE),
    commit_index: 0,
    last_index: 0,
    last_term: 0,
};

/// A common habit.
pub(crate) struct Habit {
    /// The scenario in which the servers have this habit.
    pub(crate) scenario: Scenario,
    /// The name of the function that demonstrates the habit.
    pub(crate) function: &'static str,
    /// The effect if runs are not protected.
    pub(crate) unprotected_effect: &'static str,
    /// How the run fails. `None` for a harmless habit.
    pub(crate) failure: Option<CauseKind>,
}

/// `habit!(name, function, sentence, unprotected, failure)`
macro_rules! habit {
    ($name:literal, $function:ident, $sentence:literal, $unprotected:literal, $failure:expr) => {
        $crate::habits::suite::Habit {
            scenario: scenario::Scenario {
                name: $name,
                part: "habit",
                sentence: $sentence,
                source: "ordinary Rust",
                points: 0,
                rules: &[],
                seeded: true,
                run: |seed| $crate::habits::suite::run($name, seed, $function),
            },
            function: stringify!($function),
            unprotected_effect: $unprotected,
            failure: $failure,
        }
    };
}
pub(crate) use habit;

pub(crate) fn scenarios() -> Vec<Scenario> {
    let habits = [
        harmless::habits(),
        vec![harmless::real_tokio()],
        harmful::habits(),
        harmful::external_habits(),
    ];
    habits.into_iter().flatten().map(|habit| habit.scenario).collect()
}

/// The argument passed to a habit's function.
#[derive(Clone)]
pub(crate) struct Turn {
    pub(crate) sim: Sim,
    pub(crate) host: Rc<dyn Host>,
    pub(crate) me: Server,
    pub(crate) round: u64,
}

/// The service that the servers call.
#[tarpc::service]
pub(crate) trait Echo {
    /// Returns the number.
    async fn echo(number: u64) -> u64;
}

#[derive(Clone)]
struct EchoServer(Recorder);

impl Echo for EchoServer {
    async fn echo(self, _: tarpc::context::Context, number: u64) -> u64 {
        if let Some((from, stamp)) =
            incoming().and_then(|incoming| Some((incoming.from.server()?, incoming.stamp)))
        {
            let received =
                Event::Recv { kind: Kind::AppendRequest, from, term: 3, armed: vec![], says: None };
            self.0.record(received, Some(STATE), stamp);
            self.0.record(send_event(Kind::AppendReply, from), None, None);
        }
        number
    }
}

fn send_event(kind: Kind, to: Server) -> Event {
    Event::Send { kind, to, term: 3, votes_for: None, match_index: None, says: None }
}

/// Runs three servers with this habit. The habit returns an arbitrary number, which determines when
/// the server sends its next call.
pub(crate) fn run<T>(name: &'static str, seed: u64, habit: fn(Turn) -> T) -> Run
where
    T: Future<Output = u64> + 'static,
{
    let servers: Vec<Server> = (1..=4).map(Server).collect();
    let setting = scenario_fixtures::troubled::setting(name, seed, &servers);
    let main = async move |sim: Sim| {
        let running = Rc::new(Cell::new(0));
        for me in servers {
            let host = sim.start(me.into());
            host.recorder().record(Event::ServerStart { server_id: me }, Some(STATE), None);
            if me == CALLEE {
                serve(&sim, &host);
                continue;
            }
            let turn = Turn { sim: sim.clone(), host: host.clone(), me, round: 0 };
            let counter = running.clone();
            running.set(running.get() + 1);
            host.spawn(Box::pin(async move {
                work(turn, habit).await;
                counter.set(counter.get() - 1);
            }));
        }
        while running.get() > 0 {
            sim.sleep(Duration::from_millis(50)).await;
        }
        ScenarioResult::Ok(())
    };
    judged(setting, |_| {}, main)
}

fn serve(sim: &Sim, host: &Rc<dyn Host>) {
    let recorder = host.recorder().clone();
    let shared_recorder = recorder.clone();
    let handler = Served::new(
        CALLEE.into(),
        Rc::new(move || shared_recorder.last()),
        EchoServer(recorder).serve(),
    );
    sim.serve(CALLEE.into(), SERVICE, Rc::new(handler));
}

async fn work<T: Future<Output = u64>>(turn: Turn, habit: fn(Turn) -> T) {
    let recorder = turn.host.recorder().clone();
    let shared_recorder = recorder.clone();
    let wire = turn.sim.wire(turn.me.into(), CALLEE.into(), SERVICE, |_, _| None);
    let end: End<EchoRequest, EchoResponse> =
        End::over_wire(turn.me.into(), Rc::new(move || shared_recorder.last()), wire);
    for round in 0..ROUNDS {
        let number = habit(Turn { round, ..turn.clone() }).await;
        let stamp = recorder.record(send_event(Kind::AppendRequest, CALLEE), None, None);
        let request = EchoRequest::Echo { number };
        // The network loses nothing, and the server never fails.
        let (cause, _) = end.call_stamped(Some(stamp), request).await.expect("the server answers");
        let received = Event::Recv {
            kind: Kind::AppendReply,
            from: CALLEE,
            term: 3,
            armed: vec![],
            says: None,
        };
        recorder.record(received, Some(STATE), cause);
        turn.host.sleep_until(turn.host.now() + Duration::from_micros(number % 1_000)).await;
    }
}
