//! `role`: manages roles and their permissions.

use bytes::Bytes;
use kvorum_proto::{authpb, etcdserverpb as pb};

use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::keys::{ZERO, prefix_end};
use crate::base::session::{Session, utf8_arg};
use crate::base::stdout::print;
use crate::base::text::lossy;

pub(crate) async fn add(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("role add command requires role name as its argument")?;
    let (client, printer) = session.connect().await?;
    let line = format!("Role {name} created");
    print(printer.confirmation(client.call(&pb::AuthRoleAddRequest { name }).await?.header, line)?)
}

pub(crate) async fn delete(mut session: Session) -> Result<(), Failure> {
    let [role] = session.text_args("role delete command requires role name as its argument")?;
    let (client, printer) = session.connect().await?;
    let line = format!("Role {role} deleted");
    print(printer.confirmation(client.call(&pb::AuthRoleDeleteRequest { role }).await?.header, line)?)
}

pub(crate) async fn get(mut session: Session) -> Result<(), Failure> {
    let [role] = session.text_args("role get command requires role name as its argument")?;
    let (client, printer) = session.connect().await?;
    let request = pb::AuthRoleGetRequest { role };
    print(printer.role(&request.role, &client.call(&request).await?)?)
}

pub(crate) async fn list(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("role list command requires no arguments")?;
    let (client, printer) = session.connect().await?;
    print(printer.role_list(&client.call(&pb::AuthRoleListRequest {}).await?)?)
}

pub(crate) async fn grant_permission(mut session: Session) -> Result<(), Failure> {
    let [role, access, key, rest @ ..] = session.args() else {
        return Err(Failure::bad_args(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
        ));
    };
    let access = authpb::permission::Type::from_str_name(&lossy(access).to_uppercase())
        .ok_or_else(|| Failure::bad_args(format!("invalid permission type: {}", lossy(access))))?;
    let (key, range_end) = permission_range(&session.flags, key, rest.first())?;
    let perm = Some(authpb::Permission { perm_type: access.into(), key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: utf8_arg(role)?, perm };
    let (client, printer) = session.connect().await?;
    let response = client.call(&request).await?;
    print(printer.confirmation(response.header, format!("Role {} updated", request.name))?)
}

pub(crate) async fn revoke_permission(mut session: Session) -> Result<(), Failure> {
    let [role, key, rest @ ..] = session.args() else {
        return Err(Failure::bad_args(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let typed_key = key.clone();
    let (key, range_end) = permission_range(&session.flags, key, rest.first())?;
    let request = pb::AuthRoleRevokePermissionRequest { role: utf8_arg(role)?, key, range_end };
    let (client, printer) = session.connect().await?;
    let response = client.call(&request).await?;
    print(printer.permission_revoked(response.header, &request.role, &typed_key, &request.range_end)?)
}

/// Returns the key and range end of a permission. Like etcdctl, ignores the end after an empty key.
fn permission_range(flags: &Flags, key: &[u8], end: Option<&Vec<u8>>) -> Result<(Bytes, Bytes), Failure> {
    let range_end = match (end.filter(|_| !key.is_empty()), flags.bool("prefix"), flags.bool("from-key")) {
        (Some(_), true, _) => Err("unexpected endkey argument with --prefix flag"),
        (Some(_), _, true) => Err("unexpected endkey argument with --from-key flag"),
        (None, true, true) => Err("--from-key and --prefix flags are mutually exclusive"),
        (None, true, false) => Ok(prefix_end(key)),
        (None, false, true) => Ok(ZERO.to_vec()),
        (end, false, false) => Ok(end.cloned().unwrap_or_default()),
    };
    let key = if key.is_empty() { ZERO } else { key };
    Ok((Bytes::copy_from_slice(key), range_end.map_err(Failure::bad_args)?.into()))
}
