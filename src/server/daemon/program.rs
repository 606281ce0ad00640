//! The entry point of the server: flags, logging, the runtime and signals.
//!
//! An `async fn` is compiled in the crate that polls it, so the runtime starts here and not in `src/bin`.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvorum_telemetry::{logs, panics};
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::permissions;
use crate::server::config::{Config, NotStarted};
use crate::server::{self, Ended};

/// Runs the server with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    // A huge page is cleared as a whole when it is first touched. That is most of what a start costs, and half of
    // the memory of a small member; under load it saves nothing that could be measured.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let config = match Config::load_at_startup(&arguments, &std::env::vars_os().collect::<Vec<_>>()) {
        Ok(config) => config,
        Err(not_started) => return refuse(&not_started),
    };
    if let Err(error) = logs::init_queued(&config.logs) {
        return refuse(&NotStarted::Invalid(error.to_string()));
    }
    panics::exit_on_panic();
    let threads = server::fit_threads(config.api_threads, config.buffer_memory_bytes);
    if threads < config.api_threads {
        tracing::warn!(
            threads,
            requested = config.api_threads,
            "the memory limit allows fewer threads than --kvorum-api-threads; raise the limit to use them all"
        );
    }
    let runtime = match server::api_runtime(threads) {
        Ok(runtime) => runtime,
        Err(error) => return refuse(&NotStarted::Invalid(error.to_string())),
    };
    let code = runtime.block_on(run(config));
    logs::flush();
    code
}

fn refuse(not_started: &NotStarted) -> ExitCode {
    // Logging may not be set up yet; a second set-up changes nothing.
    let _ = logs::init(&logs::Options::default());
    let text = not_started.report();
    logs::flush();
    // A closed terminal leaves no place to report the error.
    let _ = match not_started.exit_code() {
        0 => std::io::stdout().write_all(text.as_bytes()),
        _ => std::io::stderr().write_all(text.as_bytes()),
    };
    ExitCode::from(not_started.exit_code())
}

async fn run(config: Config) -> ExitCode {
    let stop = CancellationToken::new();
    let stop_signal = match handle_other_signals().and_then(|()| stop_on_signal(&stop)) {
        Ok(stop_signal) => stop_signal,
        Err(error) => return refuse(&NotStarted::Invalid(error.to_string())),
    };
    let directories: Vec<_> = std::iter::once(&config.data_dir).chain(&config.wal_dir).cloned().collect();
    if let Some(mode) = config.mode.clone() {
        let stop = stop.clone();
        tokio::spawn(async move {
            mode.changed().await;
            tracing::info!("the files in --kvorum-mode-dir have changed; restarting");
            stop.cancel();
        });
    }
    let may_restart = config.mode.is_some();
    match server::run(config, stop).await {
        // The signal's task ends in the same poll in which it cancels `stop`.
        Ok(Ended::Stopped) if may_restart && !stop_signal.is_finished() => restart(),
        Ok(Ended::Stopped) => {
            // As etcd does, so that the parent sees death by that signal; as PID 1 it exits with 0.
            if let Ok(signal) = stop_signal.await
                && std::process::id() != 1
            {
                logs::flush();
                let _ = signal_hook::low_level::emulate_default_handler(signal);
            }
            ExitCode::SUCCESS
        }
        Ok(Ended::Removed) => ExitCode::SUCCESS,
        Err(error) => {
            let error = permissions::explain(error.to_string(), &directories);
            tracing::error!(%error, "member failed");
            ExitCode::FAILURE
        }
    }
}

/// Replaces this process, because a kubelet would delay the restart of a container, and count it as a crash.
fn restart() -> ExitCode {
    logs::flush();
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    };
    tracing::error!(%error, "failed to restart");
    ExitCode::FAILURE
}

/// Handles signals as the Go runtime does for etcd. By default, a log rotation script's SIGUSR1 would kill the member.
fn handle_other_signals() -> std::io::Result<()> {
    const IGNORED: [Signal; 9] = [
        Signal::USR1,
        Signal::USR2,
        Signal::ALARM,
        Signal::VTALARM,
        Signal::PROF,
        Signal::IO,
        Signal::POWER,
        Signal::XCPU,
        Signal::XFSZ,
    ];
    // The C library reserves the real-time signals below these.
    const REAL_TIME: std::ops::RangeInclusive<i32> = 35..=64;
    for signal in IGNORED.map(Signal::as_raw).into_iter().chain(REAL_TIME) {
        // An emulator may reserve some signals, which is no reason not to start.
        let _ = signal_hook::flag::register(signal, Arc::default());
    }
    let exit_on = |signal: Signal| {
        signal_hook::flag::register_conditional_shutdown(signal.as_raw(), 2, Arc::new(AtomicBool::new(true)))
    };
    exit_on(Signal::QUIT)?;
    // The kernel does not apply a signal's default action to PID 1.
    if std::process::id() == 1 {
        exit_on(Signal::HUP)?;
    }
    Ok(())
}

/// Cancels `stop` at the first SIGTERM or SIGINT. The task returns the signal's number.
fn stop_on_signal(stop: &CancellationToken) -> std::io::Result<tokio::task::JoinHandle<i32>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stop = stop.clone();
    Ok(tokio::spawn(async move {
        let (number, name) = tokio::select! {
            _ = terminate.recv() => (SignalKind::terminate(), "terminated"),
            _ = interrupt.recv() => (SignalKind::interrupt(), "interrupt"),
        };
        tracing::info!(signal = name, "received signal; shutting down");
        stop.cancel();
        number.as_raw_value()
    }))
}
