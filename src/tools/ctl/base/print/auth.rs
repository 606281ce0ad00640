//! Prints users, roles and permissions.

use kvorum_proto::authpb::Permission;
use kvorum_proto::authpb::permission::Type;
use kvorum_proto::etcdserverpb as pb;

use super::fields::Fields;
use super::{Format, Printed, Printer};
use crate::base::keys::{ZERO, prefix_end};
use crate::base::text::quote;

impl Printer {
    pub(crate) fn auth_status(&self, response: &pb::AuthStatusResponse) -> Printed {
        let pb::AuthStatusResponse { enabled, auth_revision, .. } = response;
        self.message(response, format!("Authentication Status: {enabled}\nAuthRevision: {auth_revision}\n"))
    }

    pub(crate) fn user(&self, name: &str, response: &pb::AuthUserGetResponse) -> Printed {
        let roles: String = response.roles.iter().flat_map(|role| [" ", role]).collect();
        self.message(response, format!("User: {name}\nRoles:{roles}\n"))
    }

    pub(crate) fn user_list(&self, response: &pb::AuthUserListResponse) -> Printed {
        self.message(response, lines(&response.users))
    }

    pub(crate) fn role(&self, name: &str, response: &pb::AuthRoleGetResponse) -> Printed {
        if self.format != Format::Fields {
            return self.message(response, describe_role(name, &response.perm));
        }
        let mut fields = Fields::with_header(self.hex, &response.header);
        for permission in &response.perm {
            // etcdctl prints an extra space here.
            fields.field("PermType", format!(" {}", permission.perm_type().as_str_name()));
            fields.field("Key", quote(&permission.key));
            fields.field("RangeEnd", quote(&permission.range_end));
        }
        Ok(fields.done())
    }

    pub(crate) fn role_list(&self, response: &pb::AuthRoleListResponse) -> Printed {
        if self.format != Format::Fields {
            return self.message(response, lines(&response.roles));
        }
        let mut fields = Fields::with_header(self.hex, &response.header);
        fields.list("Roles", &response.roles);
        Ok(fields.done())
    }

    pub(crate) fn permission_revoked(
        &self,
        header: Option<pb::ResponseHeader>,
        role: &str,
        key: &[u8],
        range_end: &[u8],
    ) -> Printed {
        let kind = if range_end.is_empty() { "key" } else { "range" };
        let mut line = format!("Permission of {kind} ").into_bytes();
        line.extend(describe_range(key, range_end));
        line.extend(format!(" is revoked from role {role}").bytes());
        self.confirmation(header, line)
    }
}

fn lines(names: &[String]) -> String {
    names.iter().flat_map(|name| [name.as_str(), "\n"]).collect()
}

fn describe_role(name: &str, permissions: &[Permission]) -> Vec<u8> {
    let mut out = format!("Role {name}\n").into_bytes();
    for (title, access) in [("KV Read:\n", Type::Read), ("KV Write:\n", Type::Write)] {
        out.extend(title.bytes());
        if name == "root" && permissions.is_empty() {
            out.extend(b"\t[, <open ended>\n");
        }
        let grants_access =
            |permission: &&Permission| [access, Type::Readwrite].contains(&permission.perm_type());
        for Permission { key, range_end, .. } in permissions.iter().filter(grants_access) {
            out.push(b'\t');
            out.extend(describe_range(key, range_end));
            if !key.is_empty() && *range_end == prefix_end(key) {
                out.extend([b" (prefix ", &key[..], b")"].concat());
            }
            out.push(b'\n');
        }
    }
    out
}

fn describe_range(key: &[u8], range_end: &[u8]) -> Vec<u8> {
    match range_end {
        [] => key.to_vec(),
        ZERO => [b"[", key, b", <open ended>"].concat(),
        _ => [b"[", key, b", ", range_end, b")"].concat(),
    }
}
