//! End-to-end scenarios on a real Kubernetes. Clients write throughout, and a monitor checks the membership.
//!
//! `make test-kube` builds the images and runs this program. Its arguments name scenarios or parts from
//! `catalog.rs`. See README.md for the variables.

#![expect(clippy::disallowed_methods, reason = "scenarios block their own threads while they wait")]

mod adoption;
mod aging;
mod api;
mod archiver;
mod auth;
mod backups;
mod bench;
mod births;
mod catalog;
mod cluster;
mod connections;
mod copies;
mod credentials;
mod defaults;
mod deletion;
mod disasters;
mod drills;
mod encryption;
mod evictions;
mod external;
mod failures;
mod figures;
mod flux;
mod gitops;
mod growth;
mod health;
mod hints;
mod in_place;
mod install;
mod kamaji;
mod limits;
mod mishaps;
mod mistakes;
mod monitoring;
mod networks;
mod object_store;
mod operators;
mod origins;
mod placement;
mod platform;
mod plugin;
mod production;
mod prometheus;
mod recovery;
mod restores;
mod rewrites;
mod room;
mod scenes;
mod sections;
mod sequences;
mod sources;
mod stored;
mod tls;
mod upgrade;
mod walk_through;
mod webhook;
mod without_volumes;
mod witness;
mod writers;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};

use bench::Bench;
use catalog::Selection;
use scenes::Stage;

/// A run that takes longer is considered stuck. Enough for any one part on unoptimized images.
const TIMEOUT: Duration = Duration::from_secs(75 * 60);
/// The same for a run of all parts.
const TIMEOUT_OF_ALL: Duration = Duration::from_secs(4 * 60 * 60);

fn main() -> Result<ExitCode> {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let kubeconfig = external::kubeconfig()?;
    let (scenarios, skipped) = match kubeconfig {
        Some(_) => external::select(&arguments)?,
        None => (catalog::select(&arguments)?, Vec::new()),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build()?;
    let bench: &'static Bench = Box::leak(Box::new(Bench::start(runtime.handle().clone(), kubeconfig)?));
    if bench.is_external {
        external::check_unused(bench)?;
    }
    if !skipped.is_empty() {
        bench.say(format!("skipped on an external cluster: {}", skipped.join(", ")));
    }
    let task = runtime.spawn(run(bench, scenarios));
    let timeout = if arguments.is_empty() { TIMEOUT_OF_ALL } else { TIMEOUT };
    // The timer is outside the task, because scenarios block it.
    let outcome =
        runtime.block_on(async { tokio::time::timeout(timeout, task).await.context("the run timed out")?? });
    // After a failure, the writers may still be running.
    runtime.shutdown_background();
    match outcome {
        Ok(()) if bench.is_external => external::clean_up(bench).map(|()| ExitCode::SUCCESS),
        Ok(()) => bench.stop().map(|()| ExitCode::SUCCESS),
        Err(error) => {
            bench.explain();
            // Printed last, because CI may show only the end of the log.
            bench.say(format!("FAILED: {error:#}"));
            Ok(ExitCode::FAILURE)
        }
    }
}

async fn run(bench: &'static Bench, scenarios: Selection) -> Result<()> {
    install::create_namespace(bench)?;
    if bench.is_external {
        external::install(bench)?;
    } else if std::env::var_os("KVORUM_KUBE_INSTALLED").is_none() {
        let images = std::env::var("KVORUM_IMAGES").unwrap_or("target/images".into());
        install::load_images(bench, &bench.path(&images))?;
        match scenarios.shared[..] {
            [(catalog::UPGRADE, _)] => install::install_old(bench)?,
            _ if matches!(scenarios.standalone[..], [(catalog::SEQUENCES, _)]) => {}
            _ => install::install_current(bench)?,
        }
    }
    for (name, scenario) in scenarios.standalone {
        bench.say(format!("--- {name}"));
        tokio::task::block_in_place(|| scenario(bench)).with_context(|| format!("scenario {name}"))?;
    }
    if scenarios.shared.is_empty() {
        bench.say("all scenarios passed");
        return Ok(());
    }
    let stage = Stage::set(bench)?;
    for (name, scenario) in scenarios.shared {
        bench.say(format!("--- {name}"));
        stage.play(scenario).await.with_context(|| format!("scenario {name}"))?;
    }
    stage.end().await
}
