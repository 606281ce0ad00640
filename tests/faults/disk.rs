//! Slow disks. The server is statically linked, so the delay comes from strace instead of `LD_PRELOAD`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{Process, read_log};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::testbed::launch;

/// A delay that outlasts every test.
pub(crate) const HUNG: Duration = Duration::from_secs(1000);

/// Delays every `fsync` and `fdatasync` of one member. Dropping it also releases a call that is waiting.
pub(crate) struct SlowDisk {
    _strace: Process,
    log: PathBuf,
}

impl SlowDisk {
    pub(crate) async fn attach(ctx: &TestContext, member: &Member, delay: Duration) -> SlowDisk {
        let server = member.process();
        let arguments = vec![
            "--follow-forks".to_owned(),
            "--trace=fsync,fdatasync".to_owned(),
            format!("--inject=fsync,fdatasync:delay_enter={}", delay.as_micros()),
            format!("--attach={}", server.pid()),
        ];
        let launch = launch(ctx, "strace".into(), arguments);
        let mut strace = Process::start(&launch);
        until("strace to attach to every thread", WAIT_TIMEOUT, async || {
            assert!(
                strace.exit_status().is_none(),
                "strace exited; it needs root or kernel.yama.ptrace_scope=0: {}",
                read_log(&launch.log)
            );
            let threads = fs::read_dir(server.proc_dir().join("task")).expect("list the server's threads");
            let states = threads.flatten().map(|thread| read_log(&thread.path().join("status")));
            let untraced = states.filter(|status| status.contains("TracerPid:\t0\n")).count();
            holds(untraced == 0, untraced)
        })
        .await;
        SlowDisk { _strace: strace, log: launch.log }
    }

    /// Waits for proof that the fault has an effect.
    pub(crate) async fn wait_for_sync(&self) {
        until("a delayed sync", WAIT_TIMEOUT, async || {
            let trace = read_log(&self.log);
            holds(trace.contains("sync("), trace)
        })
        .await;
    }
}
