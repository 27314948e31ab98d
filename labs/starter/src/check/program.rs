//! The test program that `check-starter` uses to run the scenarios.
//!
//! - Choice: one program for all parts. Each function that students write contains its solution,
//!   its stub, and a body that does nothing; the environment selects one of them for each part.
//! - Reason: it is built only once.
//! - Rejected: a build for each part, which takes minutes.

use super::tree::Tree;
use labs::cargo;
use labs::error::CliError;
use labs::run::{self, Suite};
use labs::student_files::Part;
use labs::targets::{Request, Seeds, Traces};
use mutator::regions::{self, Region};
use scenario::line::{Listed, RunLine};
use std::process::Stdio;

/// Internal environment variable that lists the parts whose functions are stubs.
const STUBS_VAR: &str = "RAFTLAB_STUBS";
/// Internal environment variable that lists the parts whose functions do nothing, as if a student
/// had deleted the stub's line and returned anything that compiles.
const DO_NOTHING_VAR: &str = "RAFTLAB_NOTHING";
/// Lets `(&&&KitZero::<T>(PhantomData)).value()` create a value of any type that can be decoded: zero,
/// false, an empty string, the first variant. A `Result` is `Ok`. Other types give `None`, because
/// Rust tries the implementation with the most references first.
const ZERO_VALUES: &str = r#"
    struct KitZero<T>(std::marker::PhantomData<T>);
    fn kit_zero<T: serde::de::DeserializeOwned>() -> T {
        labrpc::decode(&[0; 64]).expect("zeros are not a value of this type")
    }
    trait KitValue<T> { fn value(&self) -> Option<T>; }
    impl<T: serde::de::DeserializeOwned, E> KitValue<std::result::Result<T, E>>
        for &&KitZero<std::result::Result<T, E>> {
        fn value(&self) -> Option<std::result::Result<T, E>> { Some(Ok(kit_zero())) }
    }
    impl<T: serde::de::DeserializeOwned> KitValue<T> for &KitZero<T> {
        fn value(&self) -> Option<T> { Some(kit_zero()) }
    }
    impl<T> KitValue<T> for KitZero<T> { fn value(&self) -> Option<T> { None } }
"#;

/// The behaviour of the functions of unsolved parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnsolvedVariant {
    /// They fail with their one-line message.
    Stubs,
    /// They do nothing and return a zero value. Those whose result has none, such as constructors,
    /// stay stubs.
    DoNothing,
}

/// The built program: one suite for each package with scenarios.
#[derive(Debug)]
pub(super) struct Program {
    suites: Vec<Suite>,
}

/// Returns the region's body in this program.
pub(super) fn body(region: &Region, solution: &str) -> String {
    let noop_body = match region.output.as_deref() {
        None => "return;".to_owned(),
        // These types cannot be named in an expression.
        Some(output) if output == "!" || output.contains("impl ") => String::new(),
        Some(output) => format!(
            "{ZERO_VALUES}
            if let Some(value) = (&&&KitZero::<{output}>(std::marker::PhantomData)).value() {{
                return value;
            }}"
        ),
    };
    let lab = &region.lab;
    let stub = regions::stub(region);
    // `CHOICE` is 1 for the stub, 2 for doing nothing, and 3 for the solution. The environment is
    // only read once, because some of these functions are called a million times per second.
    format!(
        r#"{{
    static CHOICE: std::sync::LazyLock<u8> = std::sync::LazyLock::new(|| {{
        let lists = |name| std::env::var(name).is_ok_and(|parts| parts.split(',').any(|part| part == {lab:?}));
        if lists({STUBS_VAR:?}) {{ 1 }} else if lists({DO_NOTHING_VAR:?}) {{ 2 }} else {{ 3 }}
    }});
    if *CHOICE == 2 {{ {noop_body} }}
    if *CHOICE != 3 {stub}
    {solution}
}}"#
    )
}

impl Program {
    /// Builds the program from a tree whose regions have these switchable bodies.
    pub(super) fn build(tree: &Tree<'_>) -> Result<Program, CliError> {
        Program::build_with(tree, tree.workspace().build_command()?)
    }

    /// Builds the tests of lab 2 in a Python starter, with the setting that Cargo would give them.
    pub(super) fn build_for_python(tree: &Tree<'_>) -> Result<Program, CliError> {
        let Program { suites } =
            Program::build_with(tree, tree.workspace().build_command_for(["raft"]))?;
        let command = crate::python::command();
        let with_core =
            |suite: &Suite| suite.with_variable(scenario::external::COMMAND_VAR, &command);
        Ok(Program { suites: suites.iter().map(with_core).collect() })
    }

    fn build_with(tree: &Tree<'_>, command: std::process::Command) -> Result<Program, CliError> {
        let mut command = tree.build_command(command);
        command.stderr(Stdio::piped());
        let output = command.output().map_err(cargo::spawn_error)?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(CliError::failed(format!(
                "cannot build the test program for all parts:\n{stderr}"
            )));
        }
        let binaries = tree.workspace().binaries(&String::from_utf8_lossy(&output.stdout));
        Ok(Program { suites: run::list_suites(binaries)? })
    }

    /// Runs the selected scenarios with the functions of the `unsolved` parts in this mode.
    pub(super) fn run(
        &self,
        unsolved: &[Part],
        mode: UnsolvedVariant,
        seeds: u64,
        is_selected: impl Fn(&Listed) -> bool,
    ) -> Result<Vec<RunLine>, CliError> {
        let variable = if mode == UnsolvedVariant::Stubs { STUBS_VAR } else { DO_NOTHING_VAR };
        let parts: Vec<&str> = unsolved.iter().map(|part| part.lab.as_str()).collect();
        let mut results = Vec::new();
        for Suite { binary, scenarios } in &self.suites {
            let selected = scenarios.iter().filter(|scenario| is_selected(scenario));
            let names: Vec<String> = selected.map(|scenario| scenario.name.clone()).collect();
            if names.is_empty() {
                continue;
            }
            let jobs = run::default_jobs();
            let request = Request { names, seeds: Seeds::UpTo(seeds), jobs, traces: Traces::Never };
            // Stub backtraces are not needed.
            let binary = binary
                .with_variable("RUST_BACKTRACE", "0")
                .with_variable(variable, &parts.join(","));
            binary.run(&request, |line| results.push(line))?;
        }
        Ok(results)
    }
}
