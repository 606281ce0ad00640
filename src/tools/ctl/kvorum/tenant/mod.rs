//! `tenant set`, `get`, `list`, `leases` and `remove`.

mod leases;
pub(crate) mod output;
pub(crate) mod warnings;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Client, Code, Error};
use kvorum_core::reason::ReasonCode;
use kvorum_core::tenant::parse_size;
use kvorum_proto::etcdserverpb::{AuthRoleGetRequest, AuthStatusRequest};
use kvorum_proto::kvorumpb::{
    Tenant, TenantGetRequest, TenantListRequest, TenantRemoveRequest, TenantSetRequest, TenantStatus,
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::output::Row;
use crate::base::command::{Command, group, online, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::warn;
use crate::base::stdout::print;
use crate::base::text;

const COUNT_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
const BY_REVISION: &str = "the cluster compacts by revision, so a tenant that has filled its history stays refused \
    until others have written enough; use --auto-compaction-mode=periodic";

pub(crate) fn command() -> Command {
    let subcommands = [
        online_with("set <ROLE>", "Creates a tenant, or changes the limits that you name", set).exact(),
        online("get <ROLE>", "Shows a tenant's usage and limits", get)
            .details("The tenant's own users may run it. -w json prints JSON."),
        online_with("list", "Shows the usage and limits of all tenants", list)
            .details("-w json prints JSON."),
        leases::command(),
        online("remove <ROLE>", "Removes a tenant's limits, and keeps its keys and its role", remove).exact(),
    ];
    group("tenant", "Limits the space of a role's key prefix", subcommands)
}

#[derive(clap::Args)]
struct SetOptions {
    /// Prefix of the tenant's keys (default: its current prefix)
    #[arg(long)]
    prefix: Option<String>,
    /// Limit of its current keys and values, such as 2Gi, or none to only measure (default: unchanged, at first none)
    #[arg(long, value_name = "SIZE")]
    quota: Option<String>,
    /// Additional space for its history, or auto to follow --quota (default: unchanged, at first auto)
    #[arg(long, value_name = "SIZE")]
    history_quota: Option<String>,
}

async fn set(mut session: Session, options: SetOptions) -> Result<(), Failure> {
    let [name] = session.text_args("tenant set takes one argument, the name of a role")?;
    let quota_bytes = size(options.quota, "quota", "none")?;
    let history_quota_bytes = size(options.history_quota, "history-quota", "auto")?;
    let (client, is_json) = connect(&mut session).await?;
    let previous = match read(&client, &name).await {
        Err(error) if error.reason() == Some(ReasonCode::TenantNotFound) => None,
        result => result.map_err(failure)?.tenant,
    };
    let prefix = match (options.prefix, &previous) {
        (Some(prefix), _) => prefix.into(),
        (None, Some(previous)) => previous.prefix.clone(),
        (None, None) => return Err(Failure::bad_args(format!("tenant {name:?} is new; set its --prefix"))),
    };
    let kept = previous.clone().unwrap_or_default();
    let quota_bytes = quota_bytes.unwrap_or(kept.quota_bytes);
    let history_quota_bytes = history_quota_bytes.unwrap_or(quota_bytes.and(kept.history_quota_bytes));
    let tenant = Tenant { name, prefix, quota_bytes, history_quota_bytes, managed: false };
    let response = client.call(&TenantSetRequest { tenant: Some(tenant.clone()) }).await.map_err(failure)?;

    // The limits are set, so nothing after this fails the command.
    let counted = wait_for_count(&client, &tenant.name, session.flags.duration("command-timeout")).await;
    let status =
        counted.unwrap_or_else(|| TenantStatus { tenant: Some(tenant.clone()), ..Default::default() });
    warn(&warnings::of_change(previous.as_ref(), &tenant, status.usage));
    if response.compacts_by_revision && tenant.quota_bytes.is_some() {
        warn(&[BY_REVISION.to_owned()]);
    }
    warn(check_role(&client, &tenant).await.as_slice());
    print_one(&status, is_json)
}

async fn get(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("tenant get takes one argument, the name of a role")?;
    let (client, is_json) = connect(&mut session).await?;
    let mut status = [read(&client, &name).await.map_err(failure)?];
    add_up_refusals(&client, &mut status).await;
    print_one(&status[0], is_json)
}

#[derive(clap::Args)]
struct ListOptions {
    /// Print a bash script that sets the same limits again
    #[arg(long)]
    commands: bool,
}

async fn list(mut session: Session, options: ListOptions) -> Result<(), Failure> {
    let [] = session.text_args("tenant list takes no argument; tenant get shows one tenant")?;
    let (client, is_json) = connect(&mut session).await?;
    let mut tenants = client.call(&TenantListRequest::default()).await.map_err(failure)?.tenants;
    if !options.commands {
        add_up_refusals(&client, &mut tenants).await;
    }
    let rows = Vec::from_iter(tenants.iter().map(Row::new));
    match (options.commands, is_json) {
        (true, true) => Err(Failure::bad_args("set only one of --commands and --write-out=json")),
        (true, false) => print(output::script(tenants.iter().filter_map(|status| status.tenant.as_ref()))),
        (false, true) => print(format!("{}\n", json!({ "tenants": rows }))),
        (false, false) if rows.is_empty() => print("The cluster has no tenants.\n"),
        (false, false) => print(output::table(&rows)),
    }
}

async fn remove(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("tenant remove takes one argument, the name of a role")?;
    let (client, is_json) = connect(&mut session).await?;
    let TenantStatus { tenant: previous, usage, .. } = read(&client, &name).await.map_err(failure)?;
    client.call(&TenantRemoveRequest { name: name.clone() }).await.map_err(failure)?;
    warn(previous.as_ref().and_then(warnings::if_managed).as_slice());
    if let Some(leases) = usage.map(|usage| usage.leases).filter(|leases| *leases > 0) {
        warn(&[format!(
            "the tenant's leases ({leases}) remain until they expire, and now belong to no tenant"
        )]);
    }
    match is_json {
        true => print(format!("{}\n", json!({ "removed": name }))),
        false => print(format!("Removed the limits of tenant {name:?}. Its keys and its role remain.\n")),
    }
}

/// Returns `None` without the flag, and `Some(None)` if its value is the word `unset`.
fn size(value: Option<String>, flag: &str, unset: &str) -> Result<Option<Option<u64>>, Failure> {
    let Some(value) = value else { return Ok(None) };
    let parsed = if value == unset { Ok(None) } else { parse_size(&value).map(Some) };
    parsed.map(Some).map_err(|fix| {
        Failure::bad_args(format!("--{flag}={}: {fix}, or {unset}", text::quote(value.as_bytes())))
    })
}

/// Also returns whether to print JSON.
async fn connect(session: &mut Session) -> Result<(Client, bool), Failure> {
    let (globals, printer) = session.globals()?;
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        return Err(Failure::new(Exit::BadFeature, "unsupported output format; use simple, table or json"));
    }
    Ok((globals.connect().await?, printer.format == Format::Json))
}

async fn read(client: &Client, name: &str) -> Result<TenantStatus, Error> {
    Ok(client.call(&TenantGetRequest { name: name.to_owned() }).await?.status.unwrap_or_default())
}

/// Only the member that receives a write counts its refusal. Several endpoints may lead to one member.
async fn add_up_refusals(client: &Client, tenants: &mut [TenantStatus]) {
    if client.each().count() < 2 || tenants.is_empty() {
        return;
    }
    let request = TenantListRequest { serializable: true, permitted_only: true };
    let client = client.clone().patient(false).with_call_timeout(MEMBER_TIMEOUT);
    let mut by_member = BTreeMap::new();
    for (endpoint, list) in
        client.endpoints().zip(join_all(client.each().map(async |member| member.call(&request).await)).await)
    {
        match list {
            Ok(list) => drop(by_member.insert(list.header.unwrap_or_default().member_id, list.tenants)),
            Err(error) => warn(&[format!("the refusals of {endpoint} are not counted: {error}")]),
        }
    }
    for status in tenants {
        let same = by_member.values().flatten().filter(|other| other.tenant == status.tenant);
        status.refused = same.map(|other| other.refused).sum::<u64>().max(status.refused);
    }
}

async fn wait_for_count(client: &Client, name: &str, timeout: Duration) -> Option<TenantStatus> {
    let started = Instant::now();
    loop {
        let status = read(client, name).await.ok()?;
        if status.usage.is_some() || started.elapsed() >= timeout {
            return Some(status);
        }
        sleep(COUNT_POLL_INTERVAL).await;
    }
}

/// Returns a warning if no user can count for the tenant, or if its users can write outside its prefix.
async fn check_role(client: &Client, tenant: &Tenant) -> Option<String> {
    let role = &tenant.name;
    let cause = if client.call(&AuthStatusRequest {}).await.ok()?.enabled {
        let error = match client.call(&AuthRoleGetRequest { role: role.clone() }).await {
            Ok(found) => return warnings::of_permissions(tenant, &found.perm),
            Err(error) => error,
        };
        (error.code() == Some(Code::FailedPrecondition)).then(|| format!("role {role:?} does not exist"))?
    } else {
        "authentication is disabled".to_owned()
    };
    Some(format!("{cause}, so the tenant's keys are counted, but its calls and leases are not"))
}

fn print_one(status: &TenantStatus, is_json: bool) -> Result<(), Failure> {
    let row = Row::new(status);
    print(if is_json { format!("{}\n", json!(row)) } else { output::table(&[row]) })
}

fn failure(error: Error) -> Failure {
    match error.code() {
        Some(Code::Unimplemented) => {
            Failure::failed("the endpoint does not run Kvorum, so it has no tenants; check --endpoints")
        }
        _ => error.into(),
    }
}
