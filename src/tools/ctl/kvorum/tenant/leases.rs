//! `tenant leases`: lists a tenant's leases, or revokes those that hold only its own keys.

use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, Code};
use kvorum_proto::etcdserverpb::LeaseRevokeRequest;
use kvorum_proto::kvorumpb::{TenantLease, TenantLeasesRequest};
use serde_json::{Value, json};

use super::output::key_text;
use super::{connect, failure};
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::screen;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::text::lease_id;

const REVOCATIONS_IN_FLIGHT: usize = 16;

#[derive(clap::Args)]
struct Options {
    /// Revoke them and delete their keys, but skip those with a key outside the tenant's prefix
    #[arg(long)]
    revoke: bool,
}

pub(super) fn command() -> Command {
    online_with("leases <ROLE>", "Lists the leases that a tenant's users have granted, or revokes them", run)
        .details("It needs the root role. -w json prints JSON.")
        .exact()
}

async fn run(mut session: Session, options: Options) -> Result<(), Failure> {
    let [name] = session.text_args("tenant leases takes one argument, the name of a role")?;
    let revokes = options.revoke;
    let (client, is_json) = connect(&mut session).await?;
    let mut remaining = Vec::new();
    let mut revoked = 0;
    let mut first_id = Some(i64::MIN);
    // Each page is revoked before the next is read, so that its keys are current.
    while first_id.is_some() {
        let mut page =
            client.call(&TenantLeasesRequest { name: name.clone(), first_id }).await.map_err(failure)?;
        let own = Vec::from_iter(page.leases.extract_if(.., |lease| revokes && lease.outside_key.is_empty()));
        revoked += own.len();
        let revocations = stream::iter(own).map(|lease| revoke(&client, lease.id));
        revocations.buffer_unordered(REVOCATIONS_IN_FLIGHT).try_collect::<()>().await?;
        remaining.extend(page.leases);
        first_id = page.next_id;
    }
    if is_json {
        return print(format!(
            "{}\n",
            json!({ "revoked": revoked, "leases": Value::from_iter(remaining.iter().map(to_json)) })
        ));
    }
    print(match (revokes, remaining.len()) {
        (false, 0) => format!("Tenant {name:?} has no leases.\n"),
        (false, _) => table(&remaining),
        (true, 0) => format!("Revoked leases: {revoked}.\n"),
        (true, _) => format!(
            "Revoked leases: {revoked}. These were skipped, because they have keys outside the prefix:\n{}",
            table(&remaining)
        ),
    })
}

async fn revoke(client: &Client, id: i64) -> Result<(), Failure> {
    match client.call(&LeaseRevokeRequest { id }).await {
        Err(error) if error.code() != Some(Code::NotFound) => {
            Err(Failure::failed(format!("cannot revoke lease {}: {error}; repeat the command", lease_id(id))))
        }
        _ => Ok(()),
    }
}

fn to_json(lease: &TenantLease) -> Value {
    let outside = Some(key_text(&lease.outside_key)).filter(|key| !key.is_empty());
    json!({ "id": lease_id(lease.id), "grantedTtl": lease.granted_ttl, "keys": lease.keys, "outsideKey": outside })
}

fn table(leases: &[TenantLease]) -> String {
    let heads = ["LEASE", "TTL", "KEYS", "KEY OUTSIDE THE PREFIX"].map(str::to_owned);
    let rows = leases.iter().map(|lease| {
        [
            lease_id(lease.id),
            lease.granted_ttl.to_string(),
            lease.keys.to_string(),
            key_text(&lease.outside_key),
        ]
    });
    screen::table(&Vec::from_iter([heads].into_iter().chain(rows))).join("\n") + "\n"
}
