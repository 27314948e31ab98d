//! Tests of `grader::sandbox`: a test program attempts what a student's program must not do.

use crate::support::{error_message, run_grade, temp_dir, write_file};
use grader::runner::workshop::Workshop;
use grader::sandbox::doctor::examine;
use grader::sandbox::{Job, Level, LimitKind, Limits, Outcome, Purpose, Sandbox};
use labs::targets::Binary;
use scenario::socket::with_short_path;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use testkit::wait_until;

/// Returns both sandboxes.
pub(crate) fn sandboxes() -> [Sandbox; 2] {
    [Level::Full, Level::Contained].map(|level| {
        Sandbox::at(level)
            .unwrap_or_else(|error| testkit::missing(format!("no sandbox `{level}`: {error:#}")))
    })
}

/// Returns the job for a student's program, which starts in its writable folder if it has one.
fn job<'a>(
    program: &'a (impl AsRef<Path> + ?Sized),
    writable: &'a [PathBuf],
    limits: Limits,
) -> Job<'a> {
    let directory = writable.first().map_or(Path::new("/"), PathBuf::as_path);
    Job {
        program: program.as_ref(),
        directory,
        readable: &[],
        writable,
        limits,
        purpose: Purpose::Run,
    }
}

/// Returns the command for the test program, with its own folder.
fn attempt(sandbox: &Sandbox, writable: &[PathBuf], arguments: &[&str]) -> Command {
    let mut command =
        sandbox.command(&job(&testkit::built_program("grade"), writable, Limits::RUN));
    command.args(["inside", "try"]).args(arguments);
    command
}

fn folder() -> (tempfile::TempDir, Vec<PathBuf>) {
    let folder = temp_dir();
    let path = folder.path().to_owned();
    (folder, vec![path])
}

pub(crate) fn every_protection_works() {
    for sandbox in sandboxes() {
        let findings = examine(&sandbox).expect("the attempts can be prepared");
        assert!(findings.iter().all(|finding| finding.works), "{}: {findings:#?}", sandbox.level());
    }
}

pub(crate) fn the_doctor_tries_python() {
    // Skip the test if there is no sandbox or no Python.
    sandboxes();
    testkit::program("python3");
    let (code, text) = run_grade(temp_dir(), &["doctor"]);
    assert!(code == Some(0) && text.contains("Submissions in Python run with /"), "{text}");
}

/// Makes Landlock fail as it does on gVisor, for this thread and the programs that it starts.
/// Returns the sandbox for such machines.
fn chroot_without_landlock() -> Sandbox {
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
    let calls = [(libc::SYS_landlock_create_ruleset, Vec::new())].into();
    let arch = std::env::consts::ARCH.try_into().expect("seccomp supports this processor");
    let enosys_action = SeccompAction::Errno(libc::ENOSYS.unsigned_abs());
    let filter = SeccompFilter::new(calls, SeccompAction::Allow, enosys_action, arch)
        .expect("a valid filter");
    seccompiler::apply_filter(&BpfProgram::try_from(filter).expect("a valid filter"))
        .expect("seccomp works");
    let error = error_message(Sandbox::at(Level::Contained));
    assert!(error.contains("--sandbox chroot"), "{error}");
    Sandbox::at(Level::Chroot)
        .unwrap_or_else(|error| testkit::missing(format!("no sandbox `chroot`: {error:#}")))
}

pub(crate) fn every_protection_works_without_landlock() {
    let test = || {
        let sandbox = chroot_without_landlock();
        let findings = examine(&sandbox).expect("the attempts can be prepared");
        assert!(findings.iter().all(|finding| finding.works), "{findings:#?}");
        // Links that an earlier program left in its folder do not redirect the copies.
        let (_guard, writable) = folder();
        let (_outside_guard, outside_dir) = folder();
        for name in ["lib", "dev"] {
            std::os::unix::fs::symlink(&outside_dir[0], writable[0].join(name))
                .expect("the folder is writable");
        }
        let status =
            attempt(&sandbox, &writable, &["write", "file"]).status().expect("the command starts");
        assert!(status.success() && writable[0].join("file").exists());
        assert_eq!(std::fs::read_dir(&outside_dir[0]).expect("the folder exists").count(), 0);
    };
    // A seccomp filter cannot be removed, so it gets a thread of its own.
    std::thread::spawn(test).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

/// Some kernels accept each system call under a second number, which a deny list of the regular
/// numbers does not cover.
#[cfg(target_arch = "x86_64")]
pub(crate) fn the_x32_interface_is_blocked() {
    const PROGRAM: &str = "
        extern \"C\" { fn syscall(number: i64, ...) -> i64; }
        fn main() {
            let done = unsafe { syscall(0x4000_0000 + std::env::args().nth(1).unwrap().parse::<i64>().unwrap(), 0, 0, 0) };
            let error = std::io::Error::last_os_error().raw_os_error();
            std::process::exit(if done < 0 { error.unwrap() } else { 0 })
        }";
    // `getpid`, `kill`, and the x32-specific number for `ptrace`.
    assert_calls_are_denied(PROGRAM, &["39", "62", "521"]);
}

/// Linux has a second way to get a datagram socket, and two more to have signals sent to a process.
pub(crate) fn synonyms_of_denied_calls_are_denied() {
    const PROGRAM: &str = r#"
        extern "C" {
            fn socket(domain: i32, kind: i32, protocol: i32) -> i32;
            fn socketpair(domain: i32, kind: i32, protocol: i32, pair: *mut [i32; 2]) -> i32;
            fn ioctl(file: i32, request: u64, ...) -> i32;
        }
        fn main() {
            let (unix, stream, raw) = (1, 1, 3);
            let own_id = std::process::id();
            let result = unsafe {
                let file = socket(unix, stream, 0);
                assert!(file >= 0);
                match std::env::args().nth(1).unwrap().as_str() {
                    "socket" => socket(unix, raw, 0),
                    "socketpair" => socketpair(unix, raw, 0, &mut [0; 2]),
                    "FIOSETOWN" => ioctl(file, 0x8901, &own_id),
                    _ => ioctl(file, 0x8902, &own_id),
                }
            };
            let error = std::io::Error::last_os_error().raw_os_error();
            std::process::exit(if result < 0 { error.unwrap() } else { 0 })
        }"#;
    assert_calls_are_denied(PROGRAM, &["socket", "socketpair", "FIOSETOWN", "SIOCSPGRP"]);
}

/// Compiles a program that makes the call named by its argument and exits with the error number.
/// Asserts that each of these calls fails with `EPERM` in every sandbox.
fn assert_calls_are_denied(code: &str, calls: &[&str]) {
    let (_guard, writable) = folder();
    let source = writable[0].join("call.rs");
    let program = writable[0].join("call");
    write_file(&source, code);
    let rustc = Command::new("rustc")
        .args([&source, Path::new("-o"), &program])
        .status()
        .expect("the command starts");
    assert!(rustc.success());
    for sandbox in sandboxes() {
        for call in calls {
            let job = job(&program, &writable, Limits::RUN);
            let outcome = sandbox.command(&job).arg(call).status().expect("the command starts");
            assert_eq!(outcome.code(), Some(1), "{}: {call} is not EPERM", sandbox.level());
        }
    }
}

/// Without `--apart`, the student's service is linked into the judge.
pub(crate) fn test_binary_with_student_code_runs_in_the_sandbox() {
    for sandbox in sandboxes() {
        let (_guard, writable) = folder();
        let workshop = Workshop::acquire(&writable[0], &sandbox).expect("the folder is writable");
        let program = Binary::at(testkit::built_program("grade"), writable[0].clone());
        let command = workshop.sandboxed(&program, &writable[0]).command("run");
        assert_eq!(command.get_args().next().expect("the command has arguments"), "inside");
    }
}

/// The kernel counts all of a user's processes and threads, unless the program has a user or a
/// namespace to itself.
pub(crate) fn the_process_limit_counts_only_the_programs_own() {
    let sandbox = Sandbox::at(Level::None).expect("this level is always available");
    let limits = Limits { processes: 4, ..Limits::RUN };
    let script = "echo started; read line; /bin/true && /bin/cat /proc/self/limits";
    let mut command = sandbox.command(&job("/bin/sh", &[], limits));
    command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut program = command.spawn().expect("a shell is installed");
    program.stdout.as_mut().expect("it is a pipe").read_exact(&mut [0]).expect("it has started");

    let release = std::sync::Barrier::new(301);
    let output = std::thread::scope(|scope| {
        for _ in 0..300 {
            scope.spawn(|| release.wait());
        }
        let output = program.wait_with_output();
        release.wait();
        output.expect("it exits")
    });
    // The kernel exempts root, so check the limit as well.
    let text = String::from_utf8_lossy(&output.stdout);
    let limit =
        text.split_once("Max processes").and_then(|(_, rest)| rest.split_whitespace().next());
    let limit: u64 = limit.and_then(|limit| limit.parse().ok()).expect("the program could fork");
    assert!((1000..100_000).contains(&limit), "{limit}");

    let mut command = sandbox.command(&job("/bin/sh", &[], limits));
    let script = "for i in 1 2 3 4 5 6; do /bin/sleep 60 & done; wait";
    let output = command.args(["-c", script]).output().expect("a shell is installed");
    assert_eq!(Outcome::from_status(output.status), Outcome::Exceeded(LimitKind::Processes));
    assert!(String::from_utf8_lossy(&output.stderr).contains("exceeded the process limit"));
}

/// An attempt that fails even without isolation would prove nothing.
pub(crate) fn without_isolation_attempts_succeed_and_limits_apply() {
    let sandbox = Sandbox::at(Level::None).expect("this level is always available");
    let findings = examine(&sandbox).expect("the attempts can be prepared");
    let is_limit = |description: &str| {
        description.contains("is enforced")
            || description.contains("own folder")
            || description.contains("background processes")
    };
    let (protections, limits): (Vec<_>, Vec<_>) =
        findings.iter().partition(|finding| !is_limit(finding.description));
    assert_eq!(protections.len(), 5);
    assert!(
        protections
            .iter()
            .all(|finding| !finding.works && finding.observed.contains("exited with code 0")),
        "{protections:#?}"
    );
    assert!(limits.iter().all(|finding| finding.works), "{limits:#?}");
}

pub(crate) fn a_server_in_the_sandbox_accepts_connections_in_its_folder() {
    for sandbox in sandboxes() {
        let (_guard, writable) = folder();
        // The path is too long for a socket's address.
        let directory = writable[0].join("long".repeat(30));
        std::fs::create_dir(&directory).expect("the folder is writable");
        let socket = directory.join("socket");
        let mut server = attempt(&sandbox, &writable, &["serve", socket.to_str().expect("UTF-8")]);
        let mut server = server.spawn().expect("the command starts");
        for _ in 0..3 {
            let mut output = String::new();
            wait_until("the server has started", || {
                with_short_path(&socket, UnixStream::connect)
                    .is_ok_and(|mut stream| stream.read_to_string(&mut output).is_ok())
            });
            assert_eq!(output, "hello");
        }
        server.kill().expect("the process is running");
        server.wait().expect("the process has exited");
        wait_until("the server has stopped listening", || {
            with_short_path(&socket, UnixStream::connect).is_err()
        });
    }
}

pub(crate) fn killing_the_watcher_kills_the_program() {
    for sandbox in sandboxes() {
        let (_guard, writable) = folder();
        let start_marker = writable[0].join("early");
        let late_marker = writable[0].join("late");
        let texts =
            [&start_marker, &late_marker].map(|path| path.to_str().expect("UTF-8").to_owned());
        let mut command =
            attempt(&sandbox, &writable, &["orphan-and-wait", &texts[0], "600", &texts[1]]);
        let mut watcher = command.spawn().expect("the command starts");
        wait_until("the program has started", || start_marker.exists());
        watcher.kill().expect("the process is running");
        watcher.wait().expect("the process has exited");
        std::thread::sleep(Duration::from_secs(1));
        assert!(!late_marker.exists(), "{}: a process outlived the watcher", sandbox.level());
    }
}

/// Here the watcher's parent is a shell instead of the grader that created the command, as if the
/// grader had been killed.
pub(crate) fn a_program_is_killed_when_the_grader_dies() {
    for sandbox in sandboxes() {
        let command = attempt(&sandbox, &[], &["wait", "60000"]);
        let mut orphan = Command::new("/bin/sh");
        orphan
            .args(["-c", "\"$@\"; exit $?", "sh"])
            .arg(command.get_program())
            .args(command.get_args());
        let status = orphan.env_clear().status().expect("a shell is installed");
        assert_eq!(Outcome::from_status(status), Outcome::Abandoned, "{}", sandbox.level());
    }
}

pub(crate) fn a_program_cannot_pretend_that_the_sandbox_stopped_it() {
    let sandbox = Sandbox::at(Level::None).expect("this level is always available");
    let run_script = |script: &str| {
        let job = job("/bin/sh", &[], Limits { time: Duration::from_millis(200), ..Limits::RUN });
        let output =
            sandbox.command(&job).args(["-c", script]).output().expect("a shell is installed");
        (Outcome::from_status(output.status), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    assert_eq!(run_script("echo said; exit 3"), (Outcome::Code(3), "said\n".to_owned()));
    assert_eq!(run_script("exit 240").0, Outcome::Code(239));
    assert_eq!(run_script("kill -SEGV $$").0, Outcome::Signal(11));
    assert_eq!(run_script("sleep 5").0, Outcome::Exceeded(LimitKind::Time));
}

pub(crate) fn a_missing_program_is_reported_as_not_started() {
    for sandbox in sandboxes() {
        let job = job("/bin/nobody-has-this", &[], Limits::RUN);
        let output =
            sandbox.command(&job).stderr(Stdio::piped()).output().expect("the command starts");
        assert_eq!(Outcome::from_status(output.status), Outcome::NotStarted);
        assert!(String::from_utf8_lossy(&output.stderr).contains("nobody-has-this"));
    }
}

/// Root runs students' programs as another user.
pub(crate) fn an_inaccessible_program_is_reported_with_a_fix() {
    let (_guard, private_dirs) = folder();
    let program = private_dirs[0].join("program");
    std::fs::copy("/bin/true", &program).expect("the folder is writable");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700))
        .expect("the test owns the file");
    for sandbox in sandboxes() {
        let job = job(&program, &[], Limits::RUN);
        let output =
            sandbox.command(&job).stderr(Stdio::piped()).output().expect("the command starts");
        let outcome = Outcome::from_status(output.status);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let is_root = std::fs::metadata("/proc/self").is_ok_and(|writable| writable.uid() == 0);
        assert_eq!(
            outcome,
            if is_root { Outcome::NotStarted } else { Outcome::Code(0) },
            "{stderr}"
        );
        assert_eq!(stderr.contains("chmod o+rX"), is_root, "{stderr}");
    }
}

/// Student code can reference any file on the machine at compile time.
pub(crate) fn the_compiler_works_but_cannot_read_files_outside() {
    let output = |command: &mut Command| {
        String::from_utf8_lossy(&command.output().expect("the command starts").stdout)
            .trim()
            .to_owned()
    };
    let sysroot = PathBuf::from(output(Command::new("rustc").args(["--print", "sysroot"])));
    let (_outside_guard, outside_dir) = folder();
    let secret = outside_dir[0].join("secret");
    write_file(&secret, "the hidden tests");
    for sandbox in sandboxes() {
        let (_guard, writable) = folder();
        let compile = |code: &str| {
            write_file(writable[0].join("main.rs"), code);
            let job = Job {
                program: &sysroot.join("bin/rustc"),
                directory: &writable[0],
                readable: std::slice::from_ref(&sysroot),
                writable: &writable,
                limits: Limits::BUILD,
                purpose: Purpose::Build,
            };
            let output = sandbox
                .command(&job)
                .env("PATH", "/usr/bin")
                .arg("main.rs")
                .output()
                .expect("the command starts");
            (
                Outcome::from_status(output.status),
                String::from_utf8_lossy(&output.stderr).into_owned(),
            )
        };
        assert_eq!(
            compile("fn main() {}"),
            (Outcome::Code(0), String::new()),
            "{}",
            sandbox.level()
        );
        assert!(writable[0].join("main").exists());
        let (outcome, errors) =
            compile(&format!("fn main() {{ print!(include_str!({secret:?})) }}"));
        assert_eq!(outcome, Outcome::Code(1));
        assert!(errors.contains("couldn't read"), "{errors}");
    }
}
