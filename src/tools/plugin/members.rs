//! `replace` and `move-leader`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kube::ResourceExt;
use kvorum_api::{ConditionType, KvorumCluster, KvorumClusterStatus, MemberRole, MemberState, MemberStatus};
use kvorum_client::{Client, Credential, Names, Timeouts};
use kvorum_core::types::MemberId;
use kvorum_planner::names::{CLIENT_PORT, REPLACE};
use serde_json::json;

use crate::appliers::Conflicts;
use crate::cli::Wait;
use crate::ctl::{Access, secret_text};
use crate::forward::Forward;
use crate::session::{Progress, Session, activity, is_true, require_active, see_status, status_of};

#[derive(clap::Args)]
pub(crate) struct ReplaceArgs {
    /// Name of the KvorumCluster
    cluster: String,
    /// Member to replace, such as db-1
    member: String,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    wait: Wait,
}

#[derive(clap::Args)]
pub(crate) struct MoveLeaderArgs {
    /// Name of the KvorumCluster
    cluster: String,
    /// The new leader. Defaults to any follower that is in sync
    member: Option<String>,
}

pub(crate) fn find<'a>(status: &'a KvorumClusterStatus, name: &str) -> Result<&'a MemberStatus> {
    status.members.iter().find(|member| member.name == name).with_context(|| {
        let names: Vec<&str> = status.members.iter().map(|member| member.name.as_str()).collect();
        format!("the cluster has no member {name:?}; its members are: {}", names.join(", "))
    })
}

pub(crate) async fn replace(session: &Session, args: ReplaceArgs) -> Result<()> {
    let (cluster, member) = (session.get(&args.cluster).await?, &args.member);
    check_replace(&cluster, member)?;
    let patch = json!({ "metadata": { "annotations": { REPLACE: member } } });
    args.conflicts.check(&cluster, &patch)?;
    let cluster = session.patch(&cluster, patch).await?;
    let progress = |cluster: &KvorumCluster| {
        let is_done = find(&status_of(cluster), member).is_err() && is_true(cluster, ConditionType::Ready);
        Ok(match is_done {
            true => Progress::Done(format!("Replaced {member}.")),
            false => Progress::Running(activity(cluster).unwrap_or_default()),
        })
    };
    session.wait(cluster, &args.wait, progress).await
}

fn check_replace(cluster: &KvorumCluster, member: &str) -> Result<()> {
    let (name, status) = (cluster.name_any(), status_of(cluster));
    require_active(cluster)?;
    find(&status, member)?;
    ensure!(
        status.leader.is_some(),
        "{name} has no leader, so members cannot change; {}",
        see_status(cluster)
    );
    match cluster.annotations().get(REPLACE) {
        Some(other) if other != member && find(&status, other).is_ok() => {
            bail!("{other} is still being replaced; wait for it, or remove the annotation {REPLACE}")
        }
        _ => Ok(()),
    }
}

pub(crate) async fn move_leader(session: &Session, args: MoveLeaderArgs) -> Result<()> {
    let cluster: KvorumCluster = session.get(&args.cluster).await?;
    let status = status_of(&cluster);
    let access = Access::load(session, &cluster).await?;
    let known = status
        .leader
        .as_ref()
        .with_context(|| format!("the cluster has no leader; {}", see_status(&cluster)))?;
    // The status may be older than the last election.
    let (_forward, client) = connect(session, &status, &access, known).await?;
    let current = MemberId(client.status().await.with_context(|| format!("cannot reach {known}"))?.leader);
    let leader = status.members.iter().find(|member| id_of(member) == Some(current));
    let leader = &leader.context("an election is in progress; try again")?.name;
    let target = choose_leader(&status, leader, args.member.as_deref())?;
    let result = json!({ "previousLeader": leader, "leader": target.name });
    if target.name == *leader {
        return session.print(&result, &format!("{leader} is already the leader."));
    }
    let (_forward, client) = connect(session, &status, &access, leader).await?;
    client.move_leader(id_of(target).context("the member has no ID yet")?).await?;
    session.print(&result, &format!("Moved leadership from {leader} to {}.", target.name))
}

fn id_of(member: &MemberStatus) -> Option<MemberId> {
    u64::from_str_radix(member.id.as_ref()?, 16).ok().map(MemberId)
}

fn choose_leader<'a>(
    status: &'a KvorumClusterStatus,
    leader: &str,
    name: Option<&str>,
) -> Result<&'a MemberStatus> {
    let is_eligible = |member: &&MemberStatus| {
        member.role == MemberRole::Voter
            && member.state == MemberState::InStep
            && !member.stepped_aside
            && member.damage.is_none()
    };
    let mut followers = status.members.iter().filter(|member| member.name != leader);
    let Some(name) = name else { return followers.find(is_eligible).context("no follower is in sync") };
    let member = Some(find(status, name)?).filter(is_eligible);
    member.with_context(|| {
        format!("{name} is not a voter in sync with a healthy volume; choose another member")
    })
}

async fn connect(
    session: &Session,
    status: &KvorumClusterStatus,
    access: &Access,
    member: &str,
) -> Result<(Forward, Client)> {
    let forward = Forward::open(session, member, CLIENT_PORT).await?;
    let timeouts = Timeouts { dial: Duration::from_secs(5), call: Duration::from_secs(15) };
    let mut client =
        Client::connect_with(access.tls(), Names::default(), [forward.address.to_string()], timeouts)?
            .with_server_name(&access.host(member));
    if let Some(secret) = &status.credentials_secret {
        let token = secret_text(&session.get(secret).await?, kvorum_planner::auth::OPERATOR_KEY)?;
        client = client.with_credential(Credential::new(&token).map_err(anyhow::Error::msg)?);
    }
    Ok((forward, client))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn only_a_voter_in_sync_becomes_leader() {
        let mut status = status_of(&fixture::cluster());
        status.members[1].state = MemberState::CatchingUp;
        assert_eq!(choose_leader(&status, "db-0", None).unwrap().name, "db-2");
        assert!(choose_leader(&status, "db-0", Some("db-1")).is_err());
        assert!(
            choose_leader(&status, "db-0", Some("db-9"))
                .unwrap_err()
                .to_string()
                .ends_with("db-0, db-1, db-2")
        );
    }

    #[test]
    fn a_member_with_a_faulty_volume_does_not_become_leader() {
        let mut status = status_of(&fixture::cluster());
        (status.members[1].damage, status.members[2].stepped_aside) = (Some("segment 7".into()), true);
        for name in [None, Some("db-1"), Some("db-2")] {
            assert!(choose_leader(&status, "db-0", name).is_err(), "{name:?}");
        }
    }

    #[test]
    fn a_replacement_does_not_overwrite_a_running_one() {
        let mut cluster = fixture::cluster();
        for (annotated, is_allowed) in [("db-1", true), ("db-2", false), ("db-7", true)] {
            cluster.annotations_mut().insert(REPLACE.into(), annotated.into());
            assert_eq!(check_replace(&cluster, "db-1").is_ok(), is_allowed, "{annotated}");
        }
    }
}
