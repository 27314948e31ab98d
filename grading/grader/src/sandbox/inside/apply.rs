//! The process that isolates itself and then executes the program.
//!
//! The order matters: resource limits come first; then Landlock, which has to open the permitted
//! folders; then seccomp, which forbids further changes to the isolation; and finally the user
//! switch, in the call that executes the program.
//!
//! It is started by the *watcher*, which stays outside the sandbox and passes it a `Plan`: the
//! level of isolation, the permitted folders and the limits.

use super::super::plan::Plan;
use super::super::{Level, Purpose};
use super::{STARTED_MARKER, seccomp};
use anyhow::{Context, anyhow, bail};
use caps::CapSet;
use landlock::{
    ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetStatus, Scope, path_beneath_rules,
};
use nix::sys::resource::{Resource, setrlimit};
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Paths that a dynamically linked program needs in order to start.
pub(super) const LIBRARIES: &[&str] =
    &["/usr/lib", "/usr/lib32", "/usr/lib64", "/lib", "/lib32", "/lib64", "/etc/ld.so.cache"];
/// Additional paths that a compiler needs: the linker, and the Debian symlinks that select it.
pub(super) const TOOLS: &[&str] = &["/usr", "/bin", "/etc/alternatives"];
/// Devices that most programs need.
pub(super) const DEVICES: &[&str] = &["/dev/null", "/dev/urandom", "/dev/random"];

/// Isolates this process and executes the program. Returns only if that fails.
pub(super) fn apply(plan: &Plan, command_line: &[OsString]) -> anyhow::Result<ExitCode> {
    let (program, arguments) = command_line.split_first().context("no program was given")?;

    // Enter the program's root and working directory.
    if let Some(root) = &plan.root {
        std::os::unix::fs::chroot(root)
            .and_then(|()| std::env::set_current_dir("/"))
            .with_context(|| format!("cannot change the root directory to {}", root.display()))?;
    }
    std::env::set_current_dir(&plan.directory)
        .with_context(|| format!("cannot enter {}", plan.directory.display()))?;

    // Check the program now. Once `STARTED_MARKER` is printed, the watcher would take a failure to
    // start the program for a failure of the program itself.
    let file =
        std::fs::metadata(program).with_context(|| format!("cannot find {}", program.display()))?;
    if !file.is_file() || file.mode() & 0o111 == 0 {
        bail!("{} is not an executable file", program.display());
    }

    // Give up what the program must not have. Switching the user drops the capabilities too.
    set_rlimits(plan)?;
    if plan.level != Level::None {
        if plan.user.is_none() {
            drop_capabilities()?;
        }
        if plan.level != Level::Chroot {
            restrict_files(plan, Path::new(program))?;
        }
        seccomp::restrict()?;
    }

    // Tell the watcher that the isolation is in place, and become the program.
    let mut command = Command::new(program);
    command.args(arguments);
    if let Some(user) = plan.user {
        // This also drops root's supplementary groups: the standard library clears the list.
        command.uid(user).gid(user);
    }
    let mut output = std::io::stdout();
    output
        .write_all(STARTED_MARKER)
        .and_then(|()| output.flush())
        .context("cannot write to the output")?;
    let error = command.exec();
    bail!("cannot start {}: {error}", program.display())
}

fn set_rlimits(plan: &Plan) -> anyhow::Result<()> {
    let limits = &plan.limits;
    let rlimits = [
        (Resource::RLIMIT_CORE, 0),
        // Limits writable memory rather than address space, because allocators reserve far more
        // than they use.
        (Resource::RLIMIT_DATA, limits.memory),
        (Resource::RLIMIT_FSIZE, limits.disk),
        (Resource::RLIMIT_NOFILE, limits.open_files),
        (Resource::RLIMIT_NPROC, limits.processes + plan.other_tasks.unwrap_or(0)),
    ];
    for (resource, limit) in rlimits {
        let (_, hard_limit) = nix::sys::resource::getrlimit(resource)
            .with_context(|| format!("cannot read the limit {resource:?}"))?;
        let limit = limit.min(hard_limit);
        setrlimit(resource, limit, limit)
            .with_context(|| format!("cannot set the limit {resource:?}"))?;
    }
    Ok(())
}

/// Drops all capabilities. Root without capabilities is an ordinary user who owns root's files.
fn drop_capabilities() -> anyhow::Result<()> {
    // If the process has no capabilities, even the call to drop them may be forbidden.
    if caps::read(None, CapSet::Permitted).is_ok_and(|capabilities| capabilities.is_empty()) {
        return Ok(());
    }
    // Emptying the permitted set also empties the ambient set, which gVisor does not have.
    let sets = [CapSet::Bounding, CapSet::Inheritable, CapSet::Effective, CapSet::Permitted];
    for set in sets {
        caps::clear(None, set).context("cannot drop root privileges")?;
    }
    Ok(())
}

/// Uses Landlock to deny access to all files except those in the plan and the system's libraries.
fn restrict_files(plan: &Plan, program: &Path) -> anyhow::Result<()> {
    let abi = ABI::V6;
    let read = AccessFs::from_read(abi);
    let tools = if plan.purpose == Purpose::Build { TOOLS } else { &[] };
    let system_paths = LIBRARIES.iter().chain(tools).map(PathBuf::from);
    let readable = system_paths.chain(plan.readable.iter().cloned()).chain([program.to_owned()]);
    // With namespaces these are the sandbox's private /tmp and a /proc that shows no other
    // processes.
    let writable = if plan.level == Level::Full { &["/tmp"][..] } else { &[] };
    let proc = if plan.level == Level::Full { &["/proc"][..] } else { &[] };

    let build_ruleset = || {
        Ruleset::default()
            .set_compatibility(CompatLevel::BestEffort)
            .handle_access(AccessFs::from_all(abi))?
            .handle_access(AccessNet::from_all(abi))?
            .scope(Scope::from_all(abi))?
            .create()?
            .add_rules(path_beneath_rules(readable, read))?
            .add_rules(path_beneath_rules(proc, AccessFs::ReadFile | AccessFs::ReadDir))?
            .add_rules(path_beneath_rules(DEVICES, AccessFs::ReadFile | AccessFs::WriteFile))?
            .add_rules(path_beneath_rules(writable, AccessFs::from_all(abi)))?
            .add_rules(path_beneath_rules(&plan.writable, AccessFs::from_all(abi)))?
            .restrict_self()
    };
    let status = build_ruleset().map_err(|error| anyhow!("cannot set up Landlock: {error}"))?;

    // Only the `contained` level depends on Landlock. With namespaces, it is a second layer.
    if status.ruleset == RulesetStatus::NotEnforced && plan.level == Level::Contained {
        bail!(
            "Landlock is needed to protect files but is not available. It requires Linux 5.13 or \
             newer with `landlock` in the list of security modules (lsm=…). Without it, root can \
             use `--sandbox chroot`"
        );
    }
    Ok(())
}
