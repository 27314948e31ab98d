//! The report of `cargo labs doctor` on good machines, bad ones, and this one.

use labs::doctor::{
    Facts, Guarantee, Health, Location, Memory, Setting, Terminal, diagnose, render,
};
use labs::error::CliError;
use scenario::line::{GuaranteeLine, Line};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const GIB: u64 = 1 << 30;

/// Returns the facts for a healthy machine.
fn healthy_facts() -> Facts {
    Facts {
        os: Some("linux"),
        wheel: None,
        rustc: Some(Ok("rustc 1.90.0 (1159e78c4 2025-09-14)".to_owned())),
        cargo: Some(Ok("cargo 1.90.0 (840b83a10 2025-07-30)".to_owned())),
        min_rust_version: Some("1.88".to_owned()),
        cores: Some(8),
        memory: Some(Memory { total: 16 * GIB, available: 10 * GIB }),
        disk: Some((PathBuf::from("course/target"), 50 * GIB)),
        settings: Vec::new(),
        git: Some(Ok("git version 2.47.3".to_owned())),
        python: None,
        location: Location::Course(vec!["lab1".to_owned(), "lab2a".to_owned()]),
        held_for_review: Vec::new(),
        not_graded: Vec::new(),
        terminal: Some(Terminal { columns: Some(120), colors: true }),
        guarantee: Guarantee::Known(full_guarantee(
            "A run is a function of its seed, whatever your code does.",
        )),
    }
}

fn full_guarantee(message: &str) -> GuaranteeLine {
    GuaranteeLine {
        protected: true,
        clock: true,
        randomness: true,
        hash_order: true,
        threads: true,
        sentence: message.to_owned(),
    }
}

fn setting(name: &str, value: &str) -> Setting {
    Setting { name: name.to_owned(), value: value.to_owned(), file: None }
}

/// Returns the severity and the text of the line with this name.
fn diagnosis_line(facts: &Facts, name: &str) -> (Health, String) {
    let line =
        diagnose(facts).into_iter().find(|line| line.name == name).expect("there is such a line");
    assert_eq!(
        line.health == Health::Ok,
        line.remedy.is_none(),
        "a problem without a remedy: {line:?}"
    );
    let remedy = line.remedy.unwrap_or_default();
    assert!(remedy.is_empty() || remedy.ends_with('.'), "{remedy}");
    (line.health, format!("{} {remedy}", line.message).trim().to_owned())
}

#[test]
fn a_healthy_machine_is_reported_as_ready() {
    assert_eq!(
        render(&diagnose(&healthy_facts())),
        "\
rust         ok      rustc 1.90.0 and cargo 1.90.0; the course needs 1.88 or
                     later.
course       ok      Found a course with lab1, lab2a.
processors   ok      Runs 8 seeds in parallel.
memory       ok      10.0 GiB of 16.0 GiB available.
disk         ok      50.0 GiB free for builds in course/target.
build        ok      No external build settings.
git          ok      git version 2.47.3.
terminal     ok      120 columns, with colours.
guarantee    ok      A run is a function of its seed, whatever your code does.

This machine is ready for the labs.
"
    );
}

#[test]
fn other_systems_get_a_list_of_limitations_and_linux_setup_advice() {
    for (os, name, remedy) in [
        ("macos", "On macOS", "dev container"),
        ("windows", "On Windows", "wsl --install"),
        ("freebsd", "On freebsd", "virtual machine"),
    ] {
        let facts = Facts { os: Some(os), ..healthy_facts() };
        let (health, text) = diagnosis_line(&facts, "system");
        assert_eq!((health, diagnose(&facts)[0].name), (Health::Warn, "system"));
        assert!(
            text.contains(name) && text.contains("infinite loops") && text.contains(remedy),
            "{text}"
        );
    }
}

#[test]
fn a_git_that_fails_is_not_called_missing() {
    let git = Some(Err(CliError::failed("git --version failed: libpcre2 is missing")));
    let (_, text) = diagnosis_line(&Facts { git, ..healthy_facts() }, "git");
    assert!(text.contains("libpcre2") && !text.contains("PATH"), "{text}");
}

#[test]
fn unknown_facts_are_reported_as_unknown() {
    assert_eq!(
        render(&diagnose(&Facts::default())),
        "\
rust         fail    rustc is not in the PATH.
             to do   install Rust from https://rustup.rs, then open a new
                     terminal.
course       fail    There is no Cargo.toml in this directory or any parent
                     directory.
             to do   change to the course directory.
processors   warn    The number of processors is unknown, so only one seed runs
                     at a time.
             to do   set the number of parallel runs, for example
                     `cargo labs run --jobs 4`.
memory       warn    Cannot determine how much memory is available.
             to do   make sure about 2 GiB is free before the first build.
disk         warn    Cannot determine how much disk space is free.
             to do   make sure about 4 GiB is free.
build        ok      No external build settings.
git          warn    git is not in the PATH. The labs run without it, but your
                     work will not be under version control.
             to do   install git from https://git-scm.com.
terminal     ok      Output is not a terminal, so colours and interactive
                     prompts are disabled.
guarantee    warn    Unknown: the test program has not been built yet.
             to do   run `cargo labs doctor --build`.

The labs cannot run here until 2 problems are fixed. 5 warnings.
"
    );
}

#[test]
fn old_compilers_fail_and_unknown_ones_warn() {
    let diagnose_rustc = |rustc: &str| {
        diagnosis_line(&Facts { rustc: Some(Ok(rustc.to_owned())), ..healthy_facts() }, "rust")
    };
    assert_eq!(diagnose_rustc("rustc 1.88.0 (x)").0, Health::Ok);
    assert_eq!(diagnose_rustc("rustc 2.0.0 (x)").0, Health::Ok);
    assert_eq!(diagnose_rustc("rustc 1.100.0-nightly (x)").0, Health::Ok);
    let (health, text) = diagnose_rustc("rustc 1.87.0 (x)");
    assert_eq!(health, Health::Fail);
    assert!(
        text.contains("is too old; the course needs 1.88 or later")
            && text.contains("`rustup update`")
    );
    assert_eq!(diagnose_rustc("rustc of my own").0, Health::Warn);
    let cargo = diagnosis_line(&Facts { cargo: None, ..healthy_facts() }, "rust");
    assert_eq!((cargo.0, cargo.1.contains("cargo is not in the PATH")), (Health::Fail, true));
}

#[test]
fn flagged_code_is_reported_with_its_location() {
    let finding = "raft/src/core/election.rs:3:1: `unsafe` can change any memory".to_owned();
    let (health, text) = diagnosis_line(
        &Facts { held_for_review: vec![finding.clone()], ..healthy_facts() },
        "your code",
    );
    assert_eq!((health, text.contains(&finding)), (Health::Warn, true));
}

#[test]
fn insufficient_resources_warn_or_fail() {
    let diagnose_disk = |free| {
        diagnosis_line(&Facts { disk: Some((PathBuf::from("t"), free)), ..healthy_facts() }, "disk")
            .0
    };
    assert_eq!(
        [diagnose_disk(5 * GIB), diagnose_disk(GIB), diagnose_disk(GIB / 4)],
        [Health::Ok, Health::Warn, Health::Fail]
    );
    let memory = |available| Some(Memory { total: 4 * GIB, available });
    let memory = |available| {
        diagnosis_line(&Facts { memory: memory(available), ..healthy_facts() }, "memory")
    };
    assert_eq!(memory(3 * GIB).0, Health::Ok);
    assert!(
        memory(GIB).1.starts_with("1.0 GiB of 4.0 GiB available: the first build may be very slow")
    );
    assert_eq!(
        diagnosis_line(&Facts { cores: Some(1), ..healthy_facts() }, "processors").0,
        Health::Warn
    );
    let narrow_terminal = Some(Terminal { columns: Some(60), colors: false });
    let (health, text) =
        diagnosis_line(&Facts { terminal: narrow_terminal, ..healthy_facts() }, "terminal");
    assert!(health == Health::Warn && text.contains("60 columns, without colours"), "{text}");
    let broken = Facts {
        location: Location::BrokenCourse("it names no part".to_owned()),
        ..healthy_facts()
    };
    assert_eq!(diagnosis_line(&broken, "course").0, Health::Fail);
    let other_workspace = Facts { location: Location::OtherWorkspace, ..healthy_facts() };
    assert_eq!(diagnosis_line(&other_workspace, "course").0, Health::Fail);
}

#[test]
fn flags_are_rated_by_their_effect() {
    let diagnose_build = |name: &str, value: &str| {
        diagnosis_line(&Facts { settings: vec![setting(name, value)], ..healthy_facts() }, "build")
    };
    for value in ["-C panic=abort", "-Cpanic=abort", "--codegen panic=abort -g"] {
        assert_eq!(diagnose_build("RUSTFLAGS", value).0, Health::Fail, "{value}");
    }
    for value in ["-D warnings", "--deny warnings", "-C debug-assertions=off", "-C opt-level=0"] {
        assert_eq!(diagnose_build("RUSTFLAGS", value).0, Health::Warn, "{value}");
    }
    for value in ["-C target-cpu=native", "-C panic=unwind", "-D unused"] {
        let (health, text) = diagnose_build("RUSTFLAGS", value);
        assert_eq!((health, text.as_str()), (Health::Ok, "RUSTFLAGS: set, but harmless."));
    }
    let (health, text) = diagnose_build("CARGO_BUILD_TARGET", "wasm32-wasip1");
    assert!(health == Health::Warn && text.contains("unset CARGO_BUILD_TARGET"), "{text}");
    let file = Some(PathBuf::from("course/.cargo/config.toml"));
    let setting = Setting { file, ..setting("build.rustflags", "-C panic=abort") };
    let (_, text) = diagnosis_line(&Facts { settings: vec![setting], ..healthy_facts() }, "build");
    assert!(text.contains("in course/.cargo/config.toml"));
    assert!(text.ends_with("remove build.rustflags from that file."));
}

#[test]
fn missing_guarantees_are_listed() {
    let line = full_guarantee("Code that uses hash maps may run differently.");
    let line = GuaranteeLine { protected: false, hash_order: false, threads: false, ..line };
    let json = Line::Guarantee(line.clone()).to_json();
    assert!(json.starts_with("{\"type\":\"guarantee\",\"protected\":false,"), "{json}");
    let (health, text) = diagnosis_line(
        &Facts { guarantee: Guarantee::Known(line), ..healthy_facts() },
        "guarantee",
    );
    assert_eq!(health, Health::Warn);
    assert!(
        text.ends_with(
            "do not use these in your code on this machine: the iteration order of hash maps, \
             threads."
        ),
        "{text}"
    );
    let no_response = |fresh| Guarantee::NoResponse { fresh };
    for unknown in
        [Guarantee::NotBuilt, Guarantee::BuildFailed, no_response(true), no_response(false)]
    {
        let facts = Facts { guarantee: unknown, ..healthy_facts() };
        let (health, text) = diagnosis_line(&facts, "guarantee");
        assert!(health == Health::Warn && text.starts_with("Unknown: "), "{text}");
        // After a build, the remedy must not suggest building again.
        let needs_build = matches!(
            &facts.guarantee,
            Guarantee::NotBuilt | Guarantee::NoResponse { fresh: false }
        );
        assert_eq!(text.contains("doctor --build"), needs_build, "{text}");
    }
}

/// Runs the command in `directory`, without the build settings of the current environment.
fn doctor(directory: &Path, environment: &[(&str, &str)]) -> Output {
    let mut command = Command::new(testkit::built_program("labs"));
    command.arg("doctor").current_dir(directory);
    for name in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS", "CARGO_TARGET_DIR", "CARGO_BUILD_TARGET"] {
        command.env_remove(name);
    }
    command.envs(environment.iter().copied()).output().expect("the command starts")
}

#[test]
#[cfg(unix)]
fn a_compiler_that_fails_is_not_called_missing() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let compiler = directory.path().join("rustc");
    crate::write_file(
        directory.path(),
        "rustc",
        "#!/bin/sh\necho no default toolchain >&2; exit 1",
    );
    let report = || {
        let output = doctor(directory.path(), &[("RUSTC", &compiler.to_string_lossy())]);
        String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert!(report().contains("Permission denied"), "{}", report());

    std::fs::set_permissions(&compiler, PermissionsExt::from_mode(0o755)).expect("a file");
    assert!(report().contains("failed (exit status: 1): no default toolchain"), "{}", report());
}

#[test]
fn the_doctor_command_runs_end_to_end() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |path: &str, text: &str| crate::write_file(directory.path(), path, text);
    let run_doctor = |environment: &[(&str, &str)]| {
        let output = doctor(directory.path(), environment);
        // The line breaks depend on the name of the directory.
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code(), text.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let (code, text) = run_doctor(&[]);
    assert!(code == Some(1) && text.contains("There is no Cargo.toml in this directory"), "{text}");
    // A minimal course. Cargo requires at least one package.
    write(
        "Cargo.toml",
        "[workspace.package]\nrust-version = \"1.2\"\n[package]\nname = \"made-up\"\n[workspace]\n",
    );
    write("src/lib.rs", "");
    write("labs/student-files.toml", "[[part]]\nlab = \"lab1\"\nfiles = [\"src/lib.rs\"]\n");
    let (code, text) = run_doctor(&[]);
    assert!(
        text.contains("Found a course with lab1.") && text.contains("needs 1.2 or later"),
        "{text}"
    );
    assert!(text.contains("the test program has not been built yet"), "{text}");
    assert_eq!(code, Some(0), "{text}");
    write(".cargo/config.toml", "[build]\nrustflags = [\"-C\", \"panic=abort\"]\n");
    let (code, text) = run_doctor(&[]);
    assert!(
        code == Some(1) && text.contains("build.rustflags is set to `-C panic=abort`"),
        "{text}"
    );
    // The environment overrides the file.
    let (code, text) = run_doctor(&[("RUSTFLAGS", "-C target-cpu=native")]);
    assert!(code == Some(0) && text.contains("RUSTFLAGS: set, but"), "{text}");
    let (code, text) =
        run_doctor(&[("CARGO_ENCODED_RUSTFLAGS", "-C\u{1f}panic=abort"), ("RUSTFLAGS", "-g")]);
    assert!(
        code == Some(1) && text.contains("CARGO_ENCODED_RUSTFLAGS is set to `-C panic=abort`"),
        "{text}"
    );
    write("Cargo.toml", "[workspace\n");
    let (code, text) = run_doctor(&[]);
    assert!(code == Some(1) && text.contains("The course cannot be read"), "{text}");
}

#[test]
fn included_settings_count_as_in_cargo() {
    const ABORT: &str = "[build]\nrustflags = \"-C panic=abort\"\n";
    let cases = [
        ("include = ['flags.toml']", true),
        ("include = [{ path = 'none.toml', optional = true }, { path = 'more/a.toml' }]", true),
        ("include = ['flags.toml']\n[build]\nrustflags = '-g'", false),
    ];
    for (config, is_harmful) in cases {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let write = |path: &str, text: &str| crate::write_file(directory.path(), path, text);
        write("home/config.toml", config);
        write("home/flags.toml", ABORT);
        write("home/more/a.toml", "include = ['../flags.toml']");

        let home = directory.path().join("home");
        let output = doctor(directory.path(), &[("CARGO_HOME", &home.to_string_lossy())]);
        // The line breaks depend on the name of the directory.
        let text = String::from_utf8_lossy(&output.stdout).replace(char::is_whitespace, "");
        assert_eq!(text.contains("flags.toml,soapanic"), is_harmful, "{config}: {text}");
    }
}

/// Ignores programs without scenarios, and those that have been deleted.
#[test]
#[cfg(unix)]
fn the_last_test_program_is_queried() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path();
    let write = |path: &str, text: &str| crate::write_file(root, path, text);
    write("Cargo.toml", "[workspace]\nmembers = [\"a\"]\nresolver = \"3\"\n");
    write("a/Cargo.toml", "[package]\nname = \"a\"\n");
    write("a/tests/labs/main.rs", "");
    write("labs/student-files.toml", "[[part]]\nlab = \"lab1\"\nfiles = [\"a/x.rs\"]\n");
    let write_program = |name: &str, package: &str, line: &str| {
        write(
            name,
            &format!("#!/bin/sh\n[ \"$1 $2\" = '--raftlab guarantee' ] && echo '{line}'\n"),
        );
        let path = root.join(name);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))
            .expect("it can be run");
        let results = root.join("target/raftlab");
        scenario::last_program::save(&results, root, &root.join(package), &path)
            .expect("the directory is writable");
    };
    let environment = [("CARGO_TARGET_DIR", "target")];
    let text = || String::from_utf8_lossy(&doctor(root, &environment).stdout).into_owned();
    let line = Line::Guarantee(full_guarantee("Runs are reproducible."));
    write_program("labs-1", "labs", &line.to_json());
    assert!(text().contains("the test program has not been built yet"), "{}", text());
    write_program("labs-2", "a", "not a message");
    assert!(text().contains("the test program does not report whether"), "{}", text());
    write_program("any/where/labs-3", "a", &line.to_json());
    assert!(text().contains("guarantee    ok      Runs are reproducible."), "{}", text());
    std::fs::remove_dir_all(root.join("any")).expect("the directory is writable");
    // A forged record of a package outside the course's own.
    write("target/raftlab/labs/tests/labs/main.rs", "");
    write("target/raftlab/programs/x.json", r#"{"package":"target/raftlab/labs","path":"labs-1"}"#);
    assert!(text().contains("the test program has not been built yet"), "{}", text());
}

#[test]
fn a_python_starter_needs_a_recent_python() {
    let version = |number: &str| Some(Ok(format!("Python {number}")));
    for (python, health) in
        [(None, Health::Fail), (version("3.9.6"), Health::Fail), (version("3.10.12"), Health::Ok)]
    {
        let lines = diagnose(&Facts { python: Some(python), ..healthy_facts() });
        assert!(lines.iter().any(|line| line.name == "python" && line.health == health));
    }
}

/// Cargo's home often has such flags for WebAssembly or a microcontroller.
#[test]
fn flags_for_one_target_are_only_a_warning() {
    for target in ["wasm32-unknown-unknown", "cfg(target_os = \"none\")"] {
        let settings = vec![setting(&format!("target.{target}.rustflags"), "-C panic=abort")];
        let lines = diagnose(&Facts { settings, ..healthy_facts() });
        assert_eq!(lines.iter().map(|line| line.health).max(), Some(Health::Warn), "{target}");
    }
}

#[test]
#[cfg(unix)]
fn the_version_is_that_of_python_and_not_of_its_launcher() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |path: &str, text: &str| crate::write_file(directory.path(), path, text);
    write("Cargo.toml", "[workspace]\n");
    write("python", "echo Python 3.99.1");
    for core in ["sh python -S -B serve.py", "env sh python serve.py"] {
        let output = doctor(directory.path(), &[(scenario::external::COMMAND_VAR, core)]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("ok      Python 3.99.1."), "{core}: {text}");
    }
}
