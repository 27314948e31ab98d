//! The `kv-operator` program: runs the clusters in its namespace. With `--lessons`, it runs only the clusters that
//! deliberately lose data.

use kube::{Client, Config};
use operator::{Api, run};
use std::process::ExitCode;
use tokio::task::LocalSet;

fn main() -> ExitCode {
    tracing_subscriber::fmt().with_target(false).with_ansi(false).init();
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => {}
        [lessons] if lessons == "--lessons" => operator::resource::enable_lesson_mode(),
        other => {
            tracing::error!("unknown argument {}; the only option is --lessons", other.join(" "));
            return ExitCode::from(2);
        }
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(why) => {
            tracing::error!("cannot start the runtime: {why}");
            return ExitCode::FAILURE;
        }
    };
    let served = LocalSet::new().block_on(&runtime, async {
        let config = Config::infer().await.map_err(|why| why.to_string())?;
        let namespace = config.default_namespace.clone();
        let client = Client::try_from(config).map_err(|why| why.to_string())?;
        tracing::info!("managing the clusters in namespace {namespace}");
        run(Api::new(client, namespace)).await.map_err(|why| why.to_string())
    });
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            tracing::error!("{why}");
            ExitCode::FAILURE
        }
    }
}
