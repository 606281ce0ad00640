//! The fleet benchmark: one operator, a real API server and many one-member clusters on simulated nodes.
//!
//! `make fleet` runs it. It fails if a steady fleet causes any request except watches and Lease renewals. Times and
//! memory are only reported.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `KVORUM_FLEET_SIZES` | Numbers of clusters to measure, such as `1 1000` |
//! | `KVORUM_FLEET_KINDS` | `default`, `secure` or both, which is the default |
//! | `KVORUM_TEST_PROGRAMS` | Directory with other builds of `kvorum` and `kvorum-operator` |
//! | `KVORUM_FIGURES` | Page whose fleet section is replaced |
//! | `KVORUM_TEST_KEEP` | Keeps the logs and data |

mod fleet;
mod nodes;
mod operator;
mod table;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kvorum_testkit::programs::program;

use crate::fleet::Fleet;
use crate::table::Column;

/// The name and spec of each kind of cluster.
const KINDS: &[(&str, &str)] = &[
    ("default", "{replicas: 1}"),
    (
        "secure",
        "{replicas: 1, tls: {}, auth: {users: [{name: app}]}, networkPolicy: {}, replacement: {onDrain: Migrate}}",
    ),
];

/// Ends a run of one kind that is stuck.
const TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// The argument with which this program calls itself inside the namespaces.
const INSIDE: &str = "--inside";

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if let [flag, kind, spec] = &arguments[..]
        && flag == INSIDE
    {
        return measure_inside(kind, spec);
    }
    sizes()?;
    let wanted = std::env::var("KVORUM_FLEET_KINDS").unwrap_or("default secure".into());
    let mut columns = Vec::new();
    for name in wanted.split_whitespace() {
        let (kind, spec) = KINDS
            .iter()
            .find(|(kind, _)| *kind == name)
            .with_context(|| format!("KVORUM_FLEET_KINDS contains {name:?}: use default, secure or both"))?;
        columns.extend(measure_isolated(kind, spec)?);
    }
    let text = table::render(&columns)?;
    say(&text);
    for column in &columns {
        ensure!(column.steady.unexpected.is_empty(), "requests while steady: {:?}", column.steady.unexpected);
    }
    kvorum_testkit::report::publish("fleet", &text)
}

/// Runs this program again beside a new API server.
fn measure_isolated(kind: &str, spec: &str) -> Result<Vec<Column>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut state = tempfile::Builder::new().prefix("kvorum-fleet-").tempdir()?;
    state.disable_cleanup(std::env::var_os("KVORUM_TEST_KEEP").is_some());
    let status = Command::new(root.join("tests/tools/isolate.sh"))
        .args([root.join("tests/fleet/run.sh"), program("kvorum").into(), std::env::current_exe()?])
        .args([INSIDE, kind, spec])
        .env("KVORUM_KUBE_DIR", state.path())
        .env_remove("KVORUM_KUBE_STORE")
        .status()?;
    ensure!(
        status.success(),
        "the run failed; KVORUM_TEST_KEEP=1 keeps its logs in {}",
        state.path().display()
    );
    Ok(serde_json::from_slice(&std::fs::read(state.path().join("columns.json"))?)?)
}

#[tokio::main(flavor = "current_thread")]
async fn measure_inside(kind: &str, spec: &str) -> Result<()> {
    let state = PathBuf::from(std::env::var("KVORUM_KUBE_DIR")?);
    let run = async {
        let mut fleet = Fleet::start(&state, serde_yaml::from_str(spec)?).await?;
        let mut columns = Vec::new();
        for size in sizes()? {
            say(&format!("--- {size} {kind} clusters"));
            columns.push(Column {
                kind: kind.to_owned(),
                size,
                creation_seconds: fleet.grow_to(size).await?.as_secs_f64(),
                steady: fleet.measure_steady().await?,
                repair: fleet.measure_repairs().await?,
                repair_beside_hung: fleet.measure_repairs_beside_hung_members().await?,
                peak_mib: fleet.operator.memory_mib("VmHWM")?,
                restart: fleet.measure_restart().await?,
            });
            say(&format!("{:?}", columns[columns.len() - 1]));
        }
        anyhow::Ok(columns)
    };
    let columns = tokio::time::timeout(TIMEOUT, run).await.context("the run timed out")??;
    Ok(std::fs::write(state.join("columns.json"), serde_json::to_vec(&columns)?)?)
}

fn sizes() -> Result<Vec<usize>> {
    let text = std::env::var("KVORUM_FLEET_SIZES").unwrap_or("1 1000".into());
    let sizes: Option<Vec<usize>> = text.split_whitespace().map(|size| size.parse().ok()).collect();
    let is_valid = |sizes: &Vec<usize>| {
        !sizes.is_empty()
            && sizes.is_sorted_by(|a, b| a < b)
            && sizes.iter().all(|size| (1..=1_000).contains(size))
    };
    sizes
        .filter(is_valid)
        .with_context(|| format!("the fleet sizes are {text:?}: use ascending numbers from 1 to 1000"))
}

fn say(text: &str) {
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}
