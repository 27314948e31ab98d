//! The commands and their options. The options of `run` correspond to the settings.

use crate::settings::environment::{self, CONFIG_VARIABLE};
use crate::settings::{Kind, SETTINGS, Setting, Settings, values};
use crate::{Failure, adopt, check, dev, health, recover, restore, run};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use clap_complete::Shell;
use std::env;
use std::io::{self, Write};
use std::path::PathBuf;

const SETTINGS_HELP: &str = "Every setting can be specified in three ways: `--raft-heartbeat 50ms` \
                             is the same as `KVSERVER_RAFT_HEARTBEAT=50ms` in the environment and \
                             `heartbeat: 50ms` in the `raft:` section of the file. Options \
                             override the environment, which overrides the file.";

pub(crate) fn run() -> Result<(), Failure> {
    match command().get_matches().subcommand() {
        Some(("dev", options)) => dev::main(&dev::Options {
            data: expand_path(options.get_one::<PathBuf>("data").cloned().unwrap_or_default())?,
            servers: options.get_one("servers").copied().unwrap_or_default(),
            http: options.get_one("http").copied().unwrap_or_default(),
            peers: options.get_one("peers").copied().unwrap_or_default(),
            etcd: options.get_one("etcd").copied().unwrap_or_default(),
            trace: options.get_flag("trace"),
            service: options.get_one::<kv_node::Service>("service").copied(),
            extra_args: options.get_many("more").into_iter().flatten().cloned().collect(),
        }),
        Some(("run", options)) => {
            run::main(|| settings(options), options.get_flag("until-stdin-closes"))
        }
        Some(("check", options)) => check::main(&settings(options)?),
        Some(("restore", options)) => {
            let file = options.get_one::<PathBuf>("backup").cloned().unwrap_or_default();
            restore::main(
                &settings(options)?,
                &expand_path(file)?,
                options.get_flag("bump-revision"),
                options.get_one("revision-increment").copied(),
            )
        }
        Some(("recover", options)) => recover::main(
            &settings(options)?,
            options.get_flag("yes"),
            options.get_one("revision-increment").copied(),
        ),
        Some(("adopt", options)) => adopt::main(&settings(options)?),
        Some(("health", options)) => health::main(&settings(options)?, options.get_flag("ready")),
        Some(("completion", options)) => {
            let shell = options.get_one::<Shell>("shell").copied().unwrap_or(Shell::Bash);
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "kvserver", &mut script);
            match io::stdout().write_all(&script) {
                // The reader may have closed standard output.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                    Err(Failure::usage(format!("cannot write to standard output: {error}")))
                }
                _ => Ok(()),
            }
        }
        Some(("man", options)) => {
            let folder =
                expand_path(options.get_one::<PathBuf>("folder").cloned().unwrap_or_default())?;
            let result = clap_mangen::generate_to(command(), &folder);
            result.map_err(|error| {
                Failure::usage(format!(
                    "cannot write manual pages to {}: {error}",
                    folder.display()
                ))
            })
        }
        _ => unreachable!("clap requires one of the commands"),
    }
}

fn command() -> Command {
    Command::new("kvserver")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A replicated key/value store")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(dev_command())
        .subcommand(run_command())
        .subcommand(check_command())
        .subcommand(recover_command())
        .subcommand(adopt_command())
        .subcommand(restore_command())
        .subcommand(completion_command())
        .subcommand(man_command())
        .subcommand(health_command())
}

fn dev_command() -> Command {
    let data = option_with_default("data", "DIR", "kv-data")
        .value_parser(value_parser!(PathBuf))
        .help("Data directory for the servers");
    let servers = option_with_default("servers", "COUNT", "3")
        .value_parser(value_parser!(u8).range(1..=9))
        .help("Number of servers: 3 servers tolerate one failure, 5 tolerate two");
    let service = Arg::new("service")
        .long("service")
        .value_name("SERVICE")
        .value_parser(value_parser!(kv_node::Service))
        .help(
            "Service for a new cluster: `store`, or `lab` for your code from labs 1 and 3 \
             [default: store]",
        );
    let more = Arg::new("more").last(true).num_args(0..).value_name("SETTINGS").help(
        "Options to pass to `kvserver run` for every server, for example -- --raft-heartbeat 100ms",
    );

    Command::new("dev")
        .about("Run a whole cluster in this terminal for development")
        .arg(data)
        .arg(servers)
        .arg(port_option("http", "8080").help("First HTTP port"))
        .arg(port_option("peers", "7001").help("First port for server-to-server and `kv` traffic"))
        .arg(port_option("etcd", "2379").help("First port for etcd clients"))
        .arg(
            flag("trace")
                .help("Have each server write a trace for `cargo tracecheck` next to its data"),
        )
        .arg(service)
        .arg(more)
}

fn run_command() -> Command {
    with_settings(Command::new("run"))
        .about("Run one server of a cluster")
        .arg(flag("until-stdin-closes").hide(true))
}

fn check_command() -> Command {
    with_settings(Command::new("check"))
        .about("Check the settings and show where each value was set")
}

fn recover_command() -> Command {
    let about = "Create a new cluster from this server's data after a majority of the servers have \
                 been permanently lost";
    let yes = flag("yes").help(
        "Perform the recovery. Without this flag, the command only explains what would happen",
    );
    with_settings(Command::new("recover")).about(about).arg(yes).arg(revision_increment())
}

fn adopt_command() -> Command {
    with_settings(Command::new("adopt")).about(
        "Use a copied data directory in place of the original, which is lost and must never be \
         started again",
    )
}

fn restore_command() -> Command {
    let about = "Create a new cluster in this server's empty data directory, from a `kv backup` \
                 file or an etcd snapshot";
    let backup = required_path("backup", "BACKUP").help("The file; `-` is standard input");
    let bump_revision = flag("bump-revision").help(
        "Skip the revisions that may have been used after an etcd snapshot was taken, so that \
         clients notice the lost writes. Always done for a `kv backup` file",
    );
    with_settings(Command::new("restore"))
        .about(about)
        .arg(backup)
        .arg(bump_revision)
        .arg(revision_increment())
}

fn revision_increment() -> Arg {
    Arg::new("revision-increment")
        .long("revision-increment")
        .value_name("COUNT")
        .value_parser(value_parser!(u64).range(1..))
        .help(
            "Add this number to the revision instead of moving it to 16 digits, which Lua clients \
             such as APISIX cannot write. It must exceed the number of revisions that are lost",
        )
}

fn completion_command() -> Command {
    Command::new("completion")
        .about("Print a completion script for your shell")
        .arg(Arg::new("shell").required(true).value_parser(value_parser!(Shell)).help("The shell"))
}

fn man_command() -> Command {
    Command::new("man")
        .about("Write a manual page for each command to a directory")
        .arg(required_path("folder", "DIR").help("The directory"))
}

fn health_command() -> Command {
    let about = "Check whether the server on this machine is alive. Exits with status 0 if it is, \
                 and 1 otherwise";
    let ready = flag("ready").help("Also check whether it is ready for requests");
    with_settings(Command::new("health")).about(about).arg(ready)
}

/// Adds `--config`, and an option for each setting.
fn with_settings(command: Command) -> Command {
    let file = Arg::new("config")
        .long("config")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help(format!("YAML settings file; can also be set with {CONFIG_VARIABLE}"));
    command.arg(file).args(SETTINGS.iter().map(option)).after_help(SETTINGS_HELP)
}

fn flag(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

fn required_path(name: &'static str, value_name: &'static str) -> Arg {
    Arg::new(name).value_name(value_name).required(true).value_parser(value_parser!(PathBuf))
}

fn option_with_default(name: &'static str, value_name: &'static str, default: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value_name).default_value(default)
}

fn port_option(name: &'static str, default: &'static str) -> Arg {
    option_with_default(name, "PORT", default).value_parser(value_parser!(u16).range(1..))
}

/// Returns the command-line option for a setting.
fn option(setting: &Setting) -> Arg {
    let name = match setting.kind {
        Kind::Text => "TEXT",
        Kind::Path => "PATH",
        Kind::Id => "SERVER",
        Kind::Nodes => "SERVERS",
        Kind::Address | Kind::AddressOrOff => "ADDRESS",
        Kind::Addresses => "ADDRESSES",
        Kind::Hosts => "HOSTS",
        Kind::Duration => "TIME",
        Kind::Size | Kind::SizeOrOff => "SIZE",
        Kind::Number => "COUNT",
        Kind::Switch => "BOOL",
        Kind::Level => "LEVEL",
        Kind::Service => "SERVICE",
    };
    let section = setting.name.split_once('.').map_or("Server", |(section, _)| section);
    let default = if setting.default.is_empty() {
        String::new()
    } else {
        format!(" [default: {}]", setting.default)
    };
    // clap requires static names; leaking is fine because this is built only once.
    let arg =
        Arg::new(setting.name).long(&*setting.flag().leak()).value_name(name).help_heading(section);
    let arg = arg.help(format!("{}{default}", setting.help));
    if setting.kind == Kind::Switch {
        arg.num_args(0..=1).default_missing_value("true")
    } else {
        arg
    }
}

/// Returns the settings from the options, the environment and the file.
fn settings(options: &ArgMatches) -> Result<Settings, Failure> {
    let env_path = env::var_os(CONFIG_VARIABLE).filter(|file| !file.is_empty()).map(PathBuf::from);
    let file =
        options.get_one::<PathBuf>("config").cloned().or(env_path).map(expand_path).transpose()?;
    let option_value = |setting: &Setting| options.get_one::<String>(setting.name).cloned();
    let environment = environment::read(env::vars_os()).map_err(Failure::usage_errors)?;
    Settings::load(option_value, &environment, file.as_deref()).map_err(Failure::usage_errors)
}

/// Expands a path as a shell would.
fn expand_path(path: PathBuf) -> Result<PathBuf, Failure> {
    let Some(text) = path.to_str() else { return Ok(path) };
    let expanded = values::expand_path(text).map(PathBuf::from);
    expanded.map_err(|error| Failure::usage(format!("{}: {error:#}", text.escape_debug())))
}
