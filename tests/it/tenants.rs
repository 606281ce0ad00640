//! Tenant quotas. This file holds the fixtures.

mod apiservers;
mod backups;
mod features;
mod kamaji;
mod limits;
mod manual;
mod runaways;

use std::time::Duration;

use kvorum::client::{Client, Code, Error, User};
use kvorum::reason::ReasonCode;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::load::{prefix_end, put_request, text};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};

use crate::connection_secrets::add_role;

const LIMIT: Duration = Duration::from_secs(120);
const VALUE_BYTES: usize = 50_000;

async fn start(ctx: &TestContext, members: usize, flags: &[&str]) -> Cluster {
    let flags =
        flags.iter().chain(&["--bcrypt-cost=4", "--unsafe-no-fsync"]).map(ToString::to_string).collect();
    Cluster::start_new(ctx, ClusterConfig { members, flags, ..ClusterConfig::default() }).await
}

/// Enables auth, and returns clients of root and of the users `a` and `b`, who own `/a/` and `/b/`.
async fn enable_auth(member: &Member) -> [Client; 3] {
    for name in ["root", "a", "b"] {
        let user = pb::AuthUserAddRequest { name: name.into(), password: "pw".into(), ..Default::default() };
        member.client().call(&user).await.unwrap();
        add_role(member.client(), name).await;
    }
    member.client().call(&pb::AuthEnableRequest {}).await.unwrap();
    ["root", "a", "b"].map(|name| log_in(member, name))
}

fn log_in(member: &Member, name: &str) -> Client {
    member.client().clone().as_user(User { name: name.into(), password: "pw".into() })
}

/// Runs `kvorumctl` beside the member's data directory, and returns standard output followed by standard error.
async fn ctl(member: &Member, line: &str) -> Result<String, String> {
    let directory = member.data_dir.parent().unwrap();
    let mut command = tokio::process::Command::new(program("kvorumctl"));
    command
        .args(["--endpoints", &member.client_url, "--command-timeout=30s", "--dial-timeout=30s"])
        .args(line.split(' '));
    let output = command.current_dir(directory).env_clear().env("HOME", directory).output().await.unwrap();
    let printed = text(&output.stdout) + &text(&output.stderr);
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Gives the prefix `/NAME/` a quota.
pub(crate) async fn set(root: &Client, name: &str, quota_bytes: u64) {
    let (prefix, quota_bytes) = (format!("/{name}/").into(), Some(quota_bytes));
    let tenant = Some(kvorumpb::Tenant { name: name.into(), prefix, quota_bytes, ..Default::default() });
    let request = kvorumpb::TenantSetRequest { tenant };
    retry(async || root.call(&request).await).await.unwrap();
    usage(root, name).await;
}

pub(crate) async fn usage(client: &Client, name: &str) -> kvorumpb::TenantUsage {
    until("the tenant's keys to be counted", WAIT_TIMEOUT, async || {
        let response =
            retry(async || client.call(&kvorumpb::TenantGetRequest { name: name.into() }).await).await;
        response.unwrap().status.unwrap().usage.ok_or_else(String::new)
    })
    .await
}

async fn put(client: &Client, key: &str, bytes: usize) -> Result<i64, Error> {
    let request = put_request(key, &"x".repeat(bytes));
    Ok(retry(async || client.put(&request).await).await?.header.unwrap().revision)
}

/// Returns the text of an error that must come from a tenant's limit.
#[track_caller]
pub(crate) fn refusal(error: Error) -> String {
    let expected = (Some(Code::ResourceExhausted), Some(ReasonCode::TenantQuotaExceeded));
    assert_eq!((error.code(), error.reason()), expected, "{error}");
    error.to_string()
}

/// Writes up to `keys` different keys in turn until that is refused.
async fn fill(client: &Client, prefix: &str, keys: usize) -> String {
    for number in 0..1000 {
        if let Err(error) = put(client, &format!("{prefix}{}", number % keys), VALUE_BYTES).await {
            return refusal(error);
        }
    }
    panic!("no write to {prefix} was refused");
}

/// Returns the revision.
async fn delete(client: &Client, prefix: &str) -> i64 {
    let (key, range_end) = (prefix.to_owned().into(), prefix_end(prefix).into());
    let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
    retry(async || client.delete_range(&request).await).await.unwrap().header.unwrap().revision
}

pub(crate) async fn assert_no_alarm(client: &Client) {
    assert_eq!(retry(async || client.alarms().await).await.unwrap().alarms, []);
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in {text}");
}
