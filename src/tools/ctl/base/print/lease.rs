//! Prints lease responses.
//!
//! etcd's Go client embeds the header in its lease responses. As a result, their JSON has the header's fields at the
//! top level, and their protobuf format is the header alone.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kvorum_proto::etcdserverpb as pb;
use serde::Serialize;
use serde_json::json;

use super::fields::Fields;
use super::json::{self, Proto};
use super::{Format, Printed, Printer, protobuf};
use crate::base::text::{lease_id, quote};

#[derive(Serialize)]
struct WithHeader<'a, T> {
    #[serde(flatten)]
    header: Proto<'a, pb::ResponseHeader>,
    #[serde(flatten)]
    body: T,
}

#[derive(Serialize)]
#[serde(rename_all = "UPPERCASE")]
struct Lease<'a> {
    id: i64,
    ttl: i64,
    #[serde(rename = "Error", skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct TimeToLive {
    id: i64,
    ttl: i64,
    granted_ttl: i64,
    keys: Option<Vec<String>>,
}

impl Printer {
    pub(crate) fn lease_grant(&self, response: &pb::LeaseGrantResponse) -> Printed {
        let pb::LeaseGrantResponse { header, id, ttl, ref error } = *response;
        let simple = format!("lease {} granted with TTL({ttl}s)\n", lease_id(id));
        self.lease(header, simple, Lease { id, ttl, error: Some(error) }, |out| id_and_ttl(out, id, ttl))
    }

    pub(crate) fn lease_keep_alive(&self, response: &pb::LeaseKeepAliveResponse) -> Printed {
        let pb::LeaseKeepAliveResponse { header, id, ttl } = *response;
        let simple = format!("lease {} keepalived with TTL({ttl})\n", lease_id(id));
        self.lease(header, simple, Lease { id, ttl, error: None }, |out| id_and_ttl(out, id, ttl))
    }

    pub(crate) fn lease_revoke(&self, id: i64, response: &pb::LeaseRevokeResponse) -> Printed {
        match self.format {
            Format::Protobuf => Err(self.unsupported()),
            _ => self.confirmation(response.header, format!("lease {} revoked", lease_id(id))),
        }
    }

    pub(crate) fn lease_time_to_live(
        &self,
        response: &pb::LeaseTimeToLiveResponse,
        with_keys: bool,
    ) -> Printed {
        let pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, ref keys } = *response;
        let mut simple = format!("lease {} ", lease_id(id)).into_bytes();
        if (granted_ttl, ttl) == (0, -1) {
            simple.extend(b"already expired");
        } else {
            simple.extend(format!("granted with TTL({granted_ttl}s), remaining({ttl}s)").bytes());
            if with_keys {
                simple.extend([b", attached keys([", &keys.join(&b' ')[..], b"])"].concat());
            }
        }
        simple.push(b'\n');
        let encoded = json::null_if_empty(keys.iter().map(|key| STANDARD.encode(key)));
        self.lease(header, simple, TimeToLive { id, ttl, granted_ttl, keys: encoded }, |out| {
            id_and_ttl(out, id, ttl);
            out.field("GrantedTTL", granted_ttl);
            keys.iter().for_each(|key| out.field("Key", quote(key)));
        })
    }

    pub(crate) fn lease_list(&self, response: &pb::LeaseLeasesResponse) -> Printed {
        let ids = || response.leases.iter().map(|lease| lease.id);
        let mut simple = format!("found {} leases\n", ids().len());
        simple.extend(ids().map(|id| lease_id(id) + "\n"));
        let leases: Vec<_> = ids().map(|id| json!({ "id": id })).collect();
        self.lease(response.header, simple, json!({ "leases": leases }), |out| {
            ids().for_each(|id| out.lease_id("ID", id))
        })
    }

    fn lease(
        &self,
        header: Option<pb::ResponseHeader>,
        simple: impl Into<Vec<u8>>,
        body: impl Serialize,
        add_fields: impl FnOnce(&mut Fields),
    ) -> Printed {
        match self.format {
            Format::Simple => Ok(simple.into()),
            Format::Json => Ok(json::line(&WithHeader { header: Proto(&header.unwrap_or_default()), body })),
            Format::Protobuf => Ok(protobuf::message(&header.unwrap_or_default())),
            Format::Fields => {
                let mut fields = Fields::with_header(self.hex, &header);
                add_fields(&mut fields);
                Ok(fields.done())
            }
            Format::Table => Err(self.unsupported()),
        }
    }
}

fn id_and_ttl(out: &mut Fields, id: i64, ttl: i64) {
    out.lease_id("ID", id);
    out.field("TTL", ttl);
}
