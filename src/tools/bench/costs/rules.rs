//! Rows on the access rules that a backup stores. The size is the number of users, each of which has its own role.

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, User};
use kvorum_proto::{authpb, etcdserverpb as pb};

use super::turn::{Cost, Turn};
use crate::cluster::{as_root, enable_auth};
use crate::traffic::end_of;
use crate::{pods, program};

const CHEAP_LOGINS: &str = "--bcrypt-cost=4";
const KEYS: usize = 100;
const USERS_IN_FLIGHT: usize = 16;
/// [`enable_auth`] adds these users and roles.
const OWN_USERS: usize = 2;

pub(super) async fn save(turn: &mut Turn) -> Result<Cost> {
    let root = create_rules(turn).await?;
    save_backup(turn, &root).await?;
    // In a new store, each save writes the rules.
    turn.time_command(
        async |turn: &mut Turn| Ok(std::fs::remove_dir_all(turn.path("store"))?),
        async |turn: &Turn| save_backup(turn, &root).await,
    )
    .await
}

pub(super) async fn restore(turn: &mut Turn) -> Result<Cost> {
    let root = create_rules(turn).await?;
    save_backup(turn, &root).await?;
    let start_standby = async |turn: &mut Turn| {
        turn.replace_cluster(&["--kvorum-standby", CHEAP_LOGINS])?;
        turn.cluster.launch().await
    };
    let cost =
        turn.time_command(start_standby, async |turn: &Turn| run_backup(turn, "restore", &[]).await).await?;
    let client = turn.member().client.clone().as_user(root);
    let users = client.call(&pb::AuthUserListRequest {}).await?.users.len();
    let roles = client.call(&pb::AuthRoleListRequest {}).await?.roles.len();
    let expected = turn.size + OWN_USERS;
    ensure!([users, roles] == [expected; 2], "the restore has {users} users and {roles} roles of {expected}");
    ensure!(client.call(&pb::AuthStatusRequest {}).await?.enabled, "the restore has no authentication");
    Ok(cost)
}

/// Starts a member with a few keys, the users and authentication. Returns root's credentials.
async fn create_rules(turn: &mut Turn) -> Result<User> {
    turn.replace_cluster(&[CHEAP_LOGINS])?;
    turn.cluster.launch().await?;
    turn.fill(KEYS, pods::tiny, 0).await?;
    let client = turn.member().connect().await?;
    let additions = stream::iter(0..turn.size).map(|number| add_user(&client, format!("team-{number}")));
    additions.buffer_unordered(USERS_IN_FLIGHT).try_collect::<()>().await?;
    Ok(as_root(&enable_auth(&client).await?))
}

async fn add_user(client: &Client, name: String) -> Result<()> {
    let prefix = format!("/{name}/");
    let permission = authpb::Permission {
        perm_type: authpb::permission::Type::Readwrite.into(),
        range_end: end_of(&prefix),
        key: prefix.into(),
    };
    let password = format!("{:x}", rand::random::<u128>());
    client.call(&pb::AuthRoleAddRequest { name: name.clone() }).await?;
    client.call(&pb::AuthRoleGrantPermissionRequest { name: name.clone(), perm: Some(permission) }).await?;
    client.call(&pb::AuthUserAddRequest { name: name.clone(), password, ..Default::default() }).await?;
    client.call(&pb::AuthUserGrantRoleRequest { user: name.clone(), role: name }).await?;
    Ok(())
}

async fn save_backup(turn: &Turn, root: &User) -> Result<()> {
    run_backup(turn, "save", &["--user", &format!("{}:{}", root.name, root.password)]).await?;
    ensure!(turn.directory.path().join("store/rules").is_dir(), "the backup stored no access rules");
    Ok(())
}

async fn run_backup(turn: &Turn, command: &str, flags: &[&str]) -> Result<()> {
    let store = format!("--store=file://{}", turn.path("store"));
    let mut arguments =
        vec!["backup", command, store.as_str(), "--endpoints", turn.member().endpoint.as_str()];
    arguments.extend_from_slice(flags);
    program::run(&turn.tools.online, &arguments).await
}
