//! Runs `kvorum-bench` on real servers. `cargo test --workspace` also builds the server that these tests start.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use kvorum_testkit::context::server_test;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::{etcd, tool};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

const LIMIT: Duration = Duration::from_secs(60);

/// Returns a command that runs outside the checkout, with its data in `directory`.
fn command(program: impl AsRef<Path>, line: &str, directory: &Path) -> Command {
    let mut command = Command::new(program.as_ref());
    command.args(line.split(' ')).current_dir(directory).env_clear().env("TMPDIR", directory);
    command.env("PATH", directory.join("bin")).kill_on_drop(true);
    command
}

/// Returns the exit code, standard output and standard error.
async fn outcome(command: &mut Command) -> (Option<i32>, String, String) {
    let output = command.output().await.expect("the program starts");
    let text = |bytes| String::from_utf8(bytes).expect("the output is text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

fn files_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[test]
fn the_comparison_updates_a_page() {
    server_test(LIMIT, async |ctx| {
        let page = ctx.dir().join("page.txt");
        fs::write(&page, "intro\n<!-- generated: server -->\nold\n<!-- end of generated: server -->\nrest\n")
            .unwrap();
        let line = "versus-etcd --rows put-1 --rounds 1 --seconds 8 --scale 0.001 --out page.txt";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        let (code, _, log) =
            outcome(command.args(["--kvorum", program("kvorum"), "--etcd"]).arg(etcd().path)).await;
        assert_eq!(code, Some(0), "{log}");
        let text = fs::read_to_string(page).unwrap();
        assert!(
            text.starts_with("intro\n") && text.ends_with("rest\n") && !text.contains("\nold\n"),
            "{text}"
        );
        for expected in ["| put, 1 client at the leader | kvorum |", "| etcd |", "| ratio |"] {
            assert!(text.contains(expected), "{expected} is missing from {text}");
        }
        assert_eq!(files_in(ctx.dir()), ["page.txt"]);
    });
}

#[test]
fn the_bulk_benchmark_counts_the_bytes_between_members() {
    server_test(LIMIT, async |ctx| {
        let mut command = command(program("kvorum-bench"), "bulk --rows create --mb 2", ctx.dir());
        let (code, page, log) =
            outcome(command.args(["--kvorum", program("kvorum"), "--etcd"]).arg(etcd().path)).await;
        assert_eq!(code, Some(0), "{log}");
        let rows: Vec<_> = page.split("| MB between members | ").skip(1).collect();
        assert_eq!(rows.len(), 2, "{page}");
        for cells in rows {
            let megabytes: Vec<f64> = cells.split(" | ").take(2).map(|cell| cell.parse().unwrap()).collect();
            // Two followers each get 1 MB of Pods, which etcd does not compress.
            assert!(megabytes[0] > 0.1 && megabytes[1] > 1.9, "{page}");
            assert!(megabytes[0] < megabytes[1] / 2.0, "{page}");
        }
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn a_signal_ends_the_benchmark_and_deletes_its_data() {
    server_test(LIMIT, async |ctx| {
        let line = "versus-etcd --kvorum-only --rows keys-get --seconds 3600 --scale 0.01 --kvorum";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        let mut child =
            command.arg(program("kvorum")).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(child.stderr.take().unwrap()).lines();
        while !log.next_line().await.unwrap().expect("the initial load is reported").contains("keys-load") {}
        kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
        let output = child.wait_with_output().await.unwrap();
        let page = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{page}");
        assert!(page.contains("| initial load, 1000 clients | kvorum |"), "{page}");
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn bad_input_is_named_before_a_cluster_starts() {
    server_test(LIMIT, async |ctx| {
        for (line, expected_code, expected) in [
            ("versus-etcd --rounds -1", 128, "--rounds is -1; must be at least 1"),
            ("versus-etcd --seconds 1", 128, "--seconds 1 is too short for 6 rounds"),
            ("versus-etcd --scale 0", 128, "--scale is \"0\"; use a number above 0"),
            ("versus-etcd --kvorum missing", 1, "set --kvorum to its path"),
            ("versus-etcd --nosuch", 1, "unexpected argument '--nosuch'"),
            ("workloads --rows idle,busy", 128, "unknown row \"busy\"; valid rows are idle, "),
            ("workloads", 128, "--scale (KVORUM_WORKLOAD_SCALE) is \"half\"; use a number from"),
            ("noisy-neighbour --seconds 0", 128, "--seconds is \"0\"; use a number from"),
            ("workloads --scale 1 --seconds 0", 128, "--seconds is \"0\"; use a number from"),
            ("workloads --scale 1 --pause-seconds 0", 128, "--pause-seconds is \"0\"; use a number from"),
            ("workloads --plain kvorum --kvorum-only", 1, "cannot be used with"),
            ("costs --rows range,busy", 128, "--rows: unknown row \"busy\"; valid rows are range, "),
            ("costs --scale 2", 128, "--scale is \"2\"; use a number from 0.001 to 1"),
            ("costs --sizes huge", 1, "possible values: small, large"),
            ("train --scale 0", 128, "--scale is \"0\"; use a number from 0.01 to 10"),
            ("train --kvorum missing", 1, "set --kvorum to its path"),
            ("bulk --rounds 0", 1, "invalid value '0' for '--rounds"),
            ("bulk --mb 0", 128, "--mb is \"0\"; use a number from"),
            ("bulk --rows create,busy", 1, "possible values: create, maintenance, delay"),
            ("large-store --gb 0", 128, "--gb (KVORUM_STORE_GB) is \"0\"; use a number from"),
        ] {
            let mut command = command(program("kvorum-bench"), line, ctx.dir());
            let (code, _, error) = outcome(command.env("KVORUM_WORKLOAD_SCALE", "half")).await;
            assert!(code == Some(expected_code) && error.contains(expected), "{line}: {code:?}: {error}");
        }
    });
}

#[test]
fn a_neighbour_that_fills_the_store_causes_errors_only_on_etcd() {
    server_test(3 * LIMIT, async |ctx| {
        let mut command =
            command(program("kvorum-bench"), "noisy-neighbour --rows fill --seconds 1", ctx.dir());
        let (code, page, log) =
            outcome(command.args(["--kvorum", program("kvorum"), "--etcd"]).arg(etcd().path)).await;
        assert_eq!(code, Some(0), "{log}");
        let (_, cells) = page.split_once("| errors | ").expect(&page);
        let errors: Vec<f64> = cells.split(" | ").take(2).map(|cell| cell.parse().unwrap()).collect();
        assert!(errors[0] == 0.0 && errors[1] > 0.0, "{page}");
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn a_short_workload_prints_a_column_for_an_earlier_release() {
    server_test(3 * LIMIT, async |ctx| {
        let line = "workloads --rows large-get --seconds 1 --kvorum-only";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        command.args(["--kvorum", program("kvorum"), "--earlier", program("kvorum")]);
        let (code, page, log) = outcome(&mut command).await;
        assert_eq!(code, Some(0), "{log}");
        assert!(page.contains("| kvorum | earlier | ratio to earlier |"), "{page}");
        assert!(page.contains("| get of 200 kB | CPU us per request |"), "{page}");
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn the_workloads_on_memory_and_slow_clients_run_on_both_servers() {
    server_test(5 * LIMIT, async |ctx| {
        let line = "workloads --rows idle-limited,history-slow,small-store,pause --scale 0.002 --seconds 1 --pause-seconds 1";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        let (code, page, log) =
            outcome(command.args(["--kvorum", program("kvorum"), "--etcd"]).arg(etcd().path)).await;
        assert_eq!(code, Some(0), "{log}");
        for expected in [
            "| idle under a memory limit of 128 MiB | CPU ms per second |",
            "| puts per second |",
            "| anonymous MB after their updates and lists |",
            "| update after, CPU us |",
            "The pause lasts at least 1 s.",
        ] {
            assert!(page.contains(expected), "{expected} is missing from {page}");
        }
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn a_run_of_one_row_with_a_plain_build_keeps_the_other_rows_of_a_page() {
    server_test(3 * LIMIT, async |ctx| {
        let page = ctx.dir().join("page.md");
        let old = "Earlier run.\n\n| row | request |\n|---|---|\n| `hash` | kept |\n";
        fs::write(
            &page,
            format!(
                "<!-- generated: costs -->\n{old}| `range` | stale |\n<!-- end of generated: costs -->\n"
            ),
        )
        .unwrap();
        let line = "costs --rows range --sizes small --scale 0.002 --seconds 0.02 --out page.md";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        command
            .args(["--kvorum", program("kvorum"), "--plain", program("kvorum"), "--etcd"])
            .arg(etcd().path);
        let (code, _, log) = outcome(&mut command).await;
        assert_eq!(code, Some(0), "{log}");
        let text = fs::read_to_string(page).unwrap();
        assert!(text.contains("| ratio | ratio of plain |") && text.contains("| `range` | Range "), "{text}");
        assert!(text.contains(old) && !text.contains("stale"), "{text}");
    });
}

#[test]
fn every_row_of_the_costs_runs_on_both_servers() {
    server_test(7 * LIMIT, async |ctx| {
        let (_, help, _) = outcome(&mut command(program("kvorum-bench"), "costs --help", ctx.dir())).await;
        let (_, rows) = help.split_once("Rows:\n").expect(&help);
        let rows: Vec<_> = rows.lines().filter_map(|line| line.split_whitespace().next()).collect();
        assert!(rows.contains(&"gateway-watch"), "{help}");

        let line = "costs --sizes large --scale 0.002 --seconds 0.02";
        let mut command = command(program("kvorum-bench"), line, ctx.dir());
        command.args(["--kvorum", program("kvorum"), "--kvorumctl", program("kvorumctl")]);
        command.arg("--etcd").arg(etcd().path);
        command.arg("--etcdctl").arg(tool("etcdctl")).arg("--etcdutl").arg(tool("etcdutl"));
        let (code, page, log) = outcome(&mut command).await;
        assert_eq!(code, Some(0), "{log}");
        assert!(page.contains("| row | request | size | ratio |\n"), "{page}");
        assert!(page.contains("| row | request | size | ms | CPU ms |\n"), "{page}");
        for row in rows {
            assert!(page.contains(&format!("\n| `{row}` | ")), "{row} is missing from {page}");
        }
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}

#[test]
fn every_phase_of_the_training_runs() {
    server_test(3 * LIMIT, async |ctx| {
        let mut command = command(program("kvorum-bench"), "train --scale 0.02", ctx.dir());
        command.args(["--kvorum", program("kvorum"), "--kvorumctl", program("kvorumctl")]);
        let (code, phases, log) = outcome(&mut command).await;
        assert_eq!(code, Some(0), "{phases}{log}");
        for phase in ["leases", "TLS, certificates", "a restore", "a restart and a failover"] {
            assert!(phases.contains(&format!("\n{phase}: ")), "{phase} is missing from {phases}");
        }
        assert_eq!(files_in(ctx.dir()), [""; 0]);
    });
}
