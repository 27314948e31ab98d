//! The `kv-operator` program: runs the clusters in its namespace. With `--lessons`, it runs only
//! the clusters that deliberately lose data.

use kube::{Client, Config};
use operator::{Api, run};
use std::process::ExitCode;
use tokio::task::LocalSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_target(false).with_ansi(false).init();
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => {}
        [option] if option == "--lessons" => operator::resource::enable_lesson_mode(),
        arguments => {
            tracing::error!(
                "unknown argument {}; the only option is --lessons",
                arguments.join(" ")
            );
            return ExitCode::from(2);
        }
    }
    let tasks = LocalSet::new();
    let operator = tasks.run_until(async {
        // `Api` retries by itself. The client's retries would make throttling look like silence.
        let mut config = Config::infer().await?;
        config.default_retry = false;
        let namespace = config.default_namespace.clone();
        let client = Client::try_from(config)?;
        tracing::info!("managing the clusters in namespace {namespace}");
        anyhow::Ok(run(Api::new(client, namespace)).await?)
    });
    match operator.await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // These messages already include their causes.
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}
