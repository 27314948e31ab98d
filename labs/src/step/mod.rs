//! `cargo labs step`: lets students control their own Raft servers in the browser, one message at a
//! time.
//!
//! A session is a script. Each click adds a line, and the test program replays the whole script. A
//! panic or an infinite loop in the code therefore ends only one run, and after an edit the new
//! code simply replays the same script.
//!
//! ```text
//! page (page/*.js) ─▶ http (loopback only) ─▶ session ─▶ test program: `play` with moments
//! ```
//!
//! This module knows nothing about Raft. The test program describes each *moment*, which is
//! the state of the servers and messages after a step, and the page displays it.

mod guards;
mod http;
mod session;
pub(crate) mod shards;

use crate::cli::StepArguments;
use crate::demo::{self, STORIES, StoryFiles};
use crate::error::CliError;
use crate::explore::{self, build_explorer};
use crate::progress::Course;
use crate::syllabus::Syllabus;
use crate::targets::{Binary, Workspace};
use crate::watch::{Sources, build};
use http::{HttpServer, Request, Response};
use raftlab_cargo::Layout;
use scenario::line::Line;
use serde::Deserialize;
use serde_json::json;
pub use session::Script;
use session::{Configuration, Session};
pub(crate) use session::{ImpossibleStep, needs_lab4};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use tracecheck::read::Reader;
use tracecheck::schema::RunId;
use tracecheck::view::page::{ELEMENTS, Parts, THEME_CSS};

const MARKUP: &str = include_str!("page/step.html");
const STYLE: &str = include_str!("page/step.css");
/// The page's JavaScript files. Later ones depend on earlier ones.
const SCRIPTS: [&str; 8] = [
    ELEMENTS,
    include_str!("page/session.js"),
    include_str!("page/stage.js"),
    include_str!("page/card.js"),
    include_str!("page/history.js"),
    include_str!("page/play.js"),
    include_str!("page/quiz.js"),
    include_str!("page/input.js"),
];

/// How long a long-poll request waits for a new build before it returns.
const BUILD_POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between checks for saved files.
const EDIT_POLL_INTERVAL: Duration = Duration::from_millis(300);

// The names of the cluster configurations that a session can start with by default.
const ELECTIONS: &str = "elections (lab 2A)";
const LOGS: &str = "logs (lab 2B)";
const DISKS: &str = "logs and disks (lab 2C, 2D)";
const MEMBERSHIP: &str = "membership changes (lab 4)";
const NO_JOINT: &str = "4B: no joint configuration";

/// The build that is currently in use.
struct CurrentBuild {
    program: Binary,
    /// The number of builds since the command started. The page polls for it to change.
    number: u64,
    /// The compiler errors from the last build, if it failed.
    error: Option<String>,
}

struct Shared {
    current_build: Mutex<CurrentBuild>,
    build_finished: Condvar,
    session: Session,
    workspace: Workspace,
}

/// Runs the command until the user stops it.
pub fn main(arguments: &StepArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    if let Some(steps) = shard_steps(arguments)? {
        return shards::main(&workspace, steps);
    }

    let program = match &arguments.binary {
        Some(path) => {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            Binary::at(path, workspace.root.join("raft"))
        }
        None => {
            let (program, _presets) = build_explorer()?;
            program
        }
    };
    let mut configurations = configurations(arguments.servers);
    if explore::why_lab4_cannot_run()?.is_some() {
        configurations.retain(|configuration| !needs_lab4(&configuration.head));
    }
    let questions = match &arguments.questions {
        None => json!([]),
        Some(file) => read_questions(file)?,
    };
    let session = Session::new(configurations, questions)?;
    let script = match &arguments.what {
        None => default_script(&session, &program, &Course::load(&workspace).unwrap_or_default()),
        Some(name) => load_script(&program, name, arguments.seed, &workspace.root)?
            .without_guards(&program)?,
    };
    if needs_lab4(&script.head) {
        let name = arguments.what.as_deref().unwrap_or("this session");
        explore::require_rust_core(&format!("step through {name}"))?;
        explore::announce_rust_core(name);
    }

    if let Some(file) = &arguments.export {
        let page = page(&session.data(&program, &script, None)?, PageMode::Exported);
        std::fs::write(file, page).map_err(|error| {
            CliError::usage(format!("cannot write {}: {error}", file.display()))
        })?;
        println!("wrote {}, a standalone page that works without a server", file.display());
        return Ok(ExitCode::SUCCESS);
    }

    // Play the script once, so that its errors are reported here instead of in the browser.
    session.data(&program, &script, None)?;
    let server = HttpServer::open(arguments.port)?;
    let current_build = Mutex::new(CurrentBuild { program, number: 0, error: None });
    let shared =
        Arc::new(Shared { current_build, build_finished: Condvar::new(), session, workspace });
    if arguments.binary.is_none() {
        let watcher = shared.clone();
        std::thread::spawn(move || watcher.rebuild_after_edits());
    }
    announce(&server, arguments);
    server.serve(move |request| shared.handle(&request, &script))
}

/// Returns the initial steps if the user has named lab 6 or a script for its sharded store.
fn shard_steps(arguments: &StepArguments) -> Result<Option<Vec<String>>, CliError> {
    let Some(name) = &arguments.what else { return Ok(None) };
    let steps = shards::read_script(Path::new(name));
    if steps.is_none() && !name.starts_with("lab6") {
        return Ok(None);
    }

    let is_known = steps.is_some() || crate::points::lab(name) == "lab6";
    if !is_known || arguments.export.is_some() || arguments.seed.is_some() {
        return Err(CliError::usage(
            "lab 6 is stepped in the terminal, from a fresh store or an existing script: run \
             `cargo labs step lab6`. To inspect a test's run, use `cargo labs replay`",
        ));
    }
    Ok(Some(steps.unwrap_or_default()))
}

/// Returns the script for `name`, which is a trace, a script, a demo or a test.
fn load_script(
    program: &Binary,
    name: &str,
    seed: Option<u64>,
    root: &Path,
) -> Result<Script, CliError> {
    let is_file = Path::new(name).is_file() || demo_path(name, root).is_file();
    if is_file && let Some(seed) = seed {
        return Err(CliError::usage(format!(
            "cannot open {name}: only a test takes a seed. Omit the argument {seed}"
        )));
    }

    if let Some(run) = trace_run_id(name) {
        return script_for_trace(program, name, run, root);
    }
    let is_test = !is_file && name.starts_with("lab") && !name.contains(['/', '.']);
    if is_test || seed.is_some() {
        script_for_run(program, name, seed.unwrap_or(0), root)
    } else {
        read(name, root)
    }
}

/// Runs the test of a trace again. A trace contains neither a script nor the plan of a shrunk run.
fn script_for_trace(
    program: &Binary,
    file: &str,
    RunId { name, seed }: RunId,
    root: &Path,
) -> Result<Script, CliError> {
    let test = scenario::current_name(&name);
    if !program.list()?.iter().any(|scenario| scenario.name == test) {
        return Err(CliError::usage(format!(
            "cannot step through {file}: it is not the trace of a Raft test. If it is from a \
             script or a demo, pass the script or the demo's name. Otherwise, use `cargo \
             tracecheck view`"
        )));
    }
    eprintln!(
        "note: this shows the full run of {test} with seed {seed} and your current code, even if \
         the trace is from a shrunk run"
    );
    script_for_run(program, test, seed, root)
}

fn read_questions(file: &Path) -> Result<serde_json::Value, CliError> {
    let questions = std::fs::read(file).ok().and_then(|text| serde_json::from_slice(&text).ok());
    questions.ok_or_else(|| {
        CliError::usage(format!(
            "{} contains no questions: use a file written by `cargo labs quiz`",
            file.display()
        ))
    })
}

/// Prints the page's URL, and opens it in a browser unless the user has declined.
fn announce(server: &HttpServer, arguments: &StepArguments) {
    let note = match arguments.questions {
        None => {
            "Whenever you save your code, the page replays the same steps with the new version."
        }
        Some(_) => "Only you can see your answers.",
    };
    // Print this in a single write, because a program that launches this command may read only the
    // URL.
    let message = format!("Your Raft: {}\nPress Ctrl-C to stop. {note}\n", server.url());
    print!("{message}");
    if !arguments.no_browser
        && let Err(error) = open::that_detached(server.url())
    {
        println!("Cannot launch a browser: {error}. Open the URL manually.");
    }
}

/// Returns the configurations that a session can start with. Those of lab 2 have this many servers.
fn configurations(servers: u8) -> Vec<Configuration> {
    let names = server_names(servers);
    let base = format!("servers {names}\nreal {names}\ninvariants");
    let heads = [
        (ELECTIONS, base.clone()),
        (LOGS, format!("{base}\nreplicate")),
        (DISKS, format!("{base}\nreplicate\ndurable")),
        (
            MEMBERSHIP,
            "servers s1 s2 s3 s4 s5\nreal s1 s2 s3 s4 s5\nvoters s1 s2 s3\ninvariants\nreplicate"
                .to_owned(),
        ),
        (NO_JOINT, attack_head(5, 5, "unsafe-no-joint")),
        ("4B: no committed no-op first", attack_head(7, 6, "unsafe-no-noop-barrier")),
        ("4B: new members vote immediately", attack_head(7, 5, "unsafe-early-vote")),
    ];
    heads.into_iter().map(|(name, head)| Configuration { name, head }).collect()
}

/// Returns the script lines for a cluster that a lab 4B script attacks.
fn attack_head(servers: u8, voters: u8, mode: &str) -> String {
    let names = server_names(servers);
    let voters = server_names(voters);
    format!("servers {names}\nreal {names}\nvoters {voters}\nreplicate\nmode {mode}")
}

/// Returns `s1 s2 …`.
fn server_names(count: u8) -> String {
    (1..=count).map(|number| format!("s{number}")).collect::<Vec<_>>().join(" ")
}

/// Returns the names of the configurations that suit the student's progress, the best one first.
pub fn suitable_configurations(course: &Course) -> Vec<&'static str> {
    // Later configurations would call functions that the student has not reached yet.
    let last = match course.current().map(|part| part.lab.as_str()) {
        Some("lab0a" | "lab0b" | "lab1" | "locks" | "lab2a") => ELECTIONS,
        Some("lab2b") => LOGS,
        Some("lab4a") => MEMBERSHIP,
        Some("lab4b") => NO_JOINT,
        _ => DISKS,
    };

    let mut names = vec![ELECTIONS];
    for (name, needed_part) in
        [(LOGS, "lab2b"), (DISKS, "lab2c"), (MEMBERSHIP, "lab4a"), (NO_JOINT, "lab4a")]
    {
        if names[0] == last || course.has_only_stubs(needed_part) {
            break;
        }
        names.insert(0, name);
    }
    names
}

/// Returns an empty script for the best configuration whose servers start. In a part that is half
/// written, only a trial can tell.
fn default_script(session: &Session, program: &Binary, course: &Course) -> Script {
    let mut script = Script::default();
    for name in suitable_configurations(course) {
        // A course may lack lab 4.
        let Some(head) = session.head_of(name) else { continue };
        script.head = head.to_owned();
        // No configuration is simpler than this one, so the caller reports its errors.
        if name == ELECTIONS {
            break;
        }
        match session.play(program, &script, 0, ImpossibleStep::Fails) {
            Ok(_) => break,
            Err(error) => eprintln!("note: skipped the configuration `{name}`: {error}"),
        }
    }
    script
}

/// If this file is a trace, returns the ID of its run.
fn trace_run_id(file: &str) -> Option<RunId> {
    let file = std::fs::File::open(file).ok()?;
    Reader::open(BufReader::new(file)).ok().map(|(header, _)| header.run)
}

/// Converts a test run to a script, and prints the accompanying notes.
fn script_for_run(
    program: &Binary,
    test: &str,
    seed: u64,
    root: &Path,
) -> Result<Script, CliError> {
    let (script, notes) = convert_run(program, test, seed, root)?;
    for note in &notes {
        println!("{note}.");
    }
    Ok(script)
}

/// Converts a test run to a script with notes.
///
/// # Errors
/// Returns an error if there is no such test, or if its run cannot be expressed as a script.
pub fn convert_run(
    program: &Binary,
    test: &str,
    seed: u64,
    root: &Path,
) -> Result<(Script, Vec<String>), CliError> {
    let mut matches = program.list()?;
    let prefix = scenario::current_name(test);
    matches.retain(|scenario| scenario.name.starts_with(prefix));
    if matches.iter().any(|scenario| scenario.name == prefix) {
        matches.retain(|scenario| scenario.name == prefix);
    }
    let is_seeded = matches.iter().all(|scenario| scenario.seeded);
    let matches: Vec<String> = matches.into_iter().map(|scenario| scenario.name).collect();
    let [name] = &matches[..] else {
        return Err(CliError::usage(match &matches[..] {
            [] => format!(
                "no Raft test starts with `{test}`: run `cargo labs progress` to list the tests"
            ),
            names => {
                format!(
                    "`{test}` is ambiguous: {}. Use a longer prefix or the full name",
                    names.join(" or ")
                )
            }
        }));
    };

    if !is_seeded && let Some(file) = script_path(name, root) {
        return Ok((read(&file.display().to_string(), root)?, Vec::new()));
    }
    let mut command = program.command("retell");
    command.args([name, &seed.to_string()]);
    let script = program.query(command, "convert this run to a script", |line| {
        if let Line::Retold { script } = line { Some(script.clone()) } else { None }
    })?;
    let notes =
        script.lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned).collect();
    Ok((Script::parse(&script)?, notes))
}

/// Returns the script of a Raft test that does not depend on the seed. Unseeded tests without a
/// script are explorations, which consist of thousands of runs.
pub fn script_path(test: &str, root: &Path) -> Option<PathBuf> {
    let secret = root.join(Layout::SECRET_TESTS_DIR).join(test).with_extension("script");
    if secret.is_file() {
        return Some(secret);
    }

    // A file has the current or a former name of its test, without the part and the number.
    let part_and_number = test.strip_suffix(test.splitn(3, '_').last()?)?;
    let files = std::fs::read_dir(root.join(Layout::of(root).scripts_dir())).ok()?;
    files.flatten().find_map(|file| {
        let name =
            format!("{part_and_number}{}", file.file_name().to_str()?.strip_suffix(".script")?);
        (scenario::current_name(&name) == test).then(|| file.path())
    })
}

fn demo_path(name: &str, root: &Path) -> PathBuf {
    root.join(Layout::of(root).demos_dir()).join(format!("{name}.script"))
}

/// Returns whether this is one of the kit's demos, but the course does not offer it.
fn is_withheld_demo(name: &str, root: &Path) -> Result<bool, CliError> {
    let contains_it = |stories: &[StoryFiles]| stories.iter().any(|story| story.name == name);
    Ok(contains_it(&STORIES) && !contains_it(&demo::offered(Syllabus::load(root)?.raft)?))
}

/// Reads a script from a file or from a demo.
fn read(name: &str, root: &Path) -> Result<Script, CliError> {
    let demo = demo_path(name, root);
    let is_demo = !Path::new(name).exists() && demo.is_file() && !is_withheld_demo(name, root)?;
    let file = if is_demo { &demo } else { Path::new(name) };
    let text = tracecheck::text::read(file).map_err(|error| {
        CliError::usage(format!(
            "{name} is neither a script nor a demo: {error}. `cargo labs demo` lists the demos, \
             and `cargo labs explore` writes scripts"
        ))
    })?;
    Script::parse(&text).map_err(|error| CliError::usage(format!("{name}: {error}")))
}

#[derive(PartialEq, Eq)]
enum PageMode {
    /// The page sends the user's steps to this program.
    Live,
    /// The page is a standalone file, and sends no requests.
    Exported,
}

/// Renders the page with this data.
fn page(data: &str, mode: PageMode) -> String {
    let style = format!("{THEME_CSS}{STYLE}");
    let script = SCRIPTS.concat();
    let parts =
        Parts { markup: MARKUP, style: &style, script: &script, asks: mode == PageMode::Live };
    parts.with("Your Raft servers, step by step", data)
}

#[derive(Deserialize)]
struct PlayRequest {
    #[serde(flatten)]
    script: Script,
    /// The number of moments that the page has already.
    #[serde(default)]
    known: usize,
    #[serde(default)]
    impossible: ImpossibleStep,
}

#[derive(Deserialize)]
struct SaveRequest {
    #[serde(flatten)]
    script: Script,
    name: String,
}

impl Shared {
    /// Returns the current test program, and the number of its build.
    fn program(&self) -> (Binary, u64) {
        let current = self.current_build.lock().unwrap_or_else(PoisonError::into_inner);
        (current.program.clone(), current.number)
    }

    fn handle(&self, request: &Request, initial_script: &Script) -> Response {
        self.route(request, initial_script)
            .unwrap_or_else(|error| Response::bad_request(error.to_string()))
    }

    fn route(&self, request: &Request, initial_script: &Script) -> Result<Response, CliError> {
        let (program, number) = self.program();
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", "") => {
                let data = self.session.data(&program, initial_script, Some(number))?;
                Ok(Response::html(page(&data, PageMode::Live)))
            }
            ("GET", "export") => {
                let script = self.session.last_script();
                let data = self.session.data(&program, &script, None)?;
                Ok(Response::html(page(&data, PageMode::Exported)))
            }
            ("GET", "trace") => self.session.trace().map(Response::html),
            ("GET", path) if path.starts_with("code?seen=") => {
                let seen = path.trim_start_matches("code?seen=").parse().unwrap_or(0);
                Ok(Response::json(self.wait_for_build(seen).to_string()))
            }
            ("POST", "play") => {
                let PlayRequest { script, known, impossible } = request.json()?;
                let result = self.session.play(&program, &script, known, impossible)?;
                Ok(Response::json(result.json(&json!({}))))
            }
            ("POST", "keep") => {
                let SaveRequest { script, name } = request.json()?;
                session::save(&self.workspace.root, program.directory(), &name, &script)
                    .map(Response::text)
            }
            _ => Ok(Response::not_found()),
        }
    }

    /// Waits for a build newer than the one the page last saw.
    fn wait_for_build(&self, seen: u64) -> serde_json::Value {
        let current_build = self.current_build.lock().unwrap_or_else(PoisonError::into_inner);
        let result = self.build_finished.wait_timeout_while(
            current_build,
            BUILD_POLL_TIMEOUT,
            |current_build| current_build.number == seen,
        );
        let (current_build, _) = result.unwrap_or_else(PoisonError::into_inner);
        json!({ "build": current_build.number, "error": current_build.error })
    }

    /// Rebuilds the code whenever it changes.
    fn rebuild_after_edits(&self) {
        let mut sources = Sources::scan(&self.workspace.root);
        // Any of the program's tests identifies its package.
        let (program, _) = self.program();
        let listed = program.list().unwrap_or_default();
        let tests: Vec<String> = listed.into_iter().take(1).map(|scenario| scenario.name).collect();
        loop {
            std::thread::sleep(EDIT_POLL_INTERVAL);
            if !sources.have_changed() {
                continue;
            }
            sources.settle();
            let build_result = build::build(&self.workspace, &tests, |_| {});

            // Publish the result. After a failed build, the previous program stays in use.
            let mut current = self.current_build.lock().unwrap_or_else(PoisonError::into_inner);
            current.error = match build_result {
                Ok(build::Build::Succeeded(mut programs)) => {
                    if let Some(program) = programs.pop() {
                        current.program = program;
                    }
                    None
                }
                Ok(build::Build::Failed(errors)) => Some(errors),
                Err(error) => Some(error.to_string()),
            };
            current.number += 1;
            self.build_finished.notify_all();
        }
    }
}
