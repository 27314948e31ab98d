//! Records the inputs to a scenario's cores, so that a script can reproduce the run:
//! `cargo labs step TEST SEED`.

use crate::script::from_run;
use anyhow::{Context, bail};
use labrpc::decode;
use raft::core::{Config, Effect, Input, Log, Membership, Saved, Server, State};
use raft::isolated_core::{CoreTransport, TestedCoreServer};
use std::cell::RefCell;

/// A core's response to a request.
type CoreResponse = (Vec<Effect>, State, Option<Membership>, Option<Log>);

/// An input to a core, and the resulting effects.
pub(crate) type RecordedStep = (RecordedInput, Vec<Effect>);

/// An input to a core.
#[derive(Clone, Debug)]
pub(crate) enum RecordedInput {
    /// The core was started with these disk contents.
    Start(Server, Box<Saved>),
    Input(Server, Input),
}

thread_local! {
    /// The configuration and the inputs recorded so far; `None` while nothing is being recorded.
    static RECORDING: RefCell<Option<(Option<Config>, Vec<RecordedStep>)>> = const { RefCell::new(None) };
}

/// Returns a core whose inputs are recorded, if recording is enabled.
pub(crate) fn recording_core() -> Option<CoreTransport> {
    if RECORDING.with_borrow(Option::is_none) {
        return None;
    }
    let mut core_server = TestedCoreServer::default();
    let mut me = None;
    Some(Box::new(move |request| {
        let answer = core_server.answer(request);
        RECORDING.with_borrow_mut(|recorded| {
            let Some((config, steps)) = recorded else { return };
            let input = match me {
                None => {
                    let start_request: Result<(Server, Config, Saved, bool), _> = decode(request);
                    let (server, used_config, saved, _) =
                        start_request.expect("the driver's first request starts the core");
                    me = Some(server);
                    config.get_or_insert(used_config);
                    RecordedInput::Start(server, Box::new(saved))
                }
                Some(me) => RecordedInput::Input(
                    me,
                    decode(request).expect("the driver sends a valid input"),
                ),
            };
            let response: CoreResponse = decode(&answer).expect("the core's response is valid");
            steps.push((input, response.0));
        });
        answer
    }))
}

/// Runs a scenario and returns the inputs to its cores as a script.
///
/// # Errors
/// Returns an error message if the run cannot be expressed as a script.
pub(crate) fn record_as_script(name: &str, seed: u64) -> anyhow::Result<String> {
    let scenario = crate::scenarios().into_iter().find(|scenario| scenario.name == name);
    let scenario = scenario.with_context(|| format!("unknown scenario `{name}`"))?;
    RECORDING.set(Some((None, Vec::new())));
    let run = (scenario.run)(seed);
    let Some((Some(config), recording)) = RECORDING.take() else {
        bail!(
            "{name} plays a script or explores a state space instead of running a simulated \
             cluster; `cargo labs replay {name} {seed}` shows the result"
        );
    };
    if !run.header.scripted.is_empty() {
        bail!(
            "{name} cannot be converted to a script, because the test itself acts as some of the \
             servers"
        );
    }
    from_run(scenario.name, run.header.servers.len(), &config, &recording)
}
