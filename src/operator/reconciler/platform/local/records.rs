//! A DNS server that lists a local cluster's members in SRV records during bootstrap, as the headless Service does
//! in Kubernetes. Local members have no host names, so each target is the loopback address written as a name.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use kvorum_planner::names::{Addressing, MemberName};
use tokio::net::UdpSocket;

const SERVICE: &str = "_etcd-server._tcp";
const TLS_SERVICE: &str = "_etcd-server-ssl._tcp";

/// The size of the receive buffer, which fits any query.
const QUERY_BYTES_MAX: usize = 1024;

/// Serves the SRV records of the members that have a directory in `members`.
pub(super) struct Records {
    socket: UdpSocket,
    members: PathBuf,
    cluster: String,
    addressing: Addressing,
}

impl Records {
    /// Binds the port. Queries get no response until [`Self::serve`] runs.
    ///
    /// # Errors
    /// Fails if the port is in use.
    pub(super) async fn open(members: PathBuf, cluster: &str, addressing: Addressing) -> io::Result<Records> {
        let address = addressing
            .name_server()
            .ok_or_else(|| io::Error::other("the built-in DNS server requires loopback addressing"))?;
        let socket = UdpSocket::bind(address).await?;
        Ok(Records { socket, members, cluster: cluster.to_owned(), addressing })
    }

    /// Responds to queries for as long as it is polled.
    pub(super) async fn serve(self) {
        let domain = self.addressing.records_domain(&self.cluster);
        let mut query = [0; QUERY_BYTES_MAX];
        loop {
            let Ok((length, from)) = self.socket.recv_from(&mut query).await else { continue };
            let name = format!("{}.{domain}", if self.uses_tls() { TLS_SERVICE } else { SERVICE });
            // Errors are ignored, because the client retries.
            let ports = self.ports().unwrap_or_default();
            if let Some(response) = respond(&query[..length], &name, &ports) {
                let _ = self.socket.send_to(&response, from).await;
            }
        }
    }

    fn uses_tls(&self) -> bool {
        let members = fs::read_dir(&self.members).into_iter().flatten().flatten();
        let mut volume_annotations =
            members.filter_map(|entry| super::folder::read(&entry.path().join("mark.json")).ok()?);
        volume_annotations.any(|annotations: kvorum_planner::VolumeAnnotations| {
            !annotations.retired && !annotations.tls.is_off()
        })
    }

    /// Returns the peer ports of the members whose volumes have annotations.
    fn ports(&self) -> io::Result<Vec<u16>> {
        let is_annotated = |path: &Path| path.join("mark.json").exists();
        let directories = fs::read_dir(&self.members)?.flatten().filter(|entry| is_annotated(&entry.path()));
        let names =
            directories.filter_map(|entry| MemberName::parse(&self.cluster, entry.file_name().to_str()?));
        let port = |name: MemberName| self.addressing.peer_url(&name).rsplit_once(':')?.1.parse().ok();
        Ok(names.filter_map(port).collect())
    }
}

/// Builds the response to a query. Returns `None` for any other message.
fn respond(message: &[u8], name: &str, ports: &[u16]) -> Option<Vec<u8>> {
    let request = Message::from_vec(message).ok()?;
    let (MessageType::Query, [query]) = (request.metadata.message_type, request.queries.as_slice()) else {
        return None;
    };
    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    response.metadata.authoritative = true;
    response.metadata.recursion_desired = request.metadata.recursion_desired;
    response.add_query(query.clone());
    if !query.name().to_ascii().trim_end_matches('.').eq_ignore_ascii_case(name) {
        response.metadata.response_code = ResponseCode::NXDomain;
    } else if query.query_type() == RecordType::SRV {
        let target = Name::from_ascii("127.0.0.1.").ok()?;
        for port in ports {
            let data = RData::SRV(SRV::new(0, 0, *port, target.clone()));
            response.add_answer(Record::from_rdata(query.name().clone(), 0, data));
        }
    }
    response.to_vec().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_client::{Names, SrvTarget};

    #[tokio::test]
    async fn members_with_annotations_are_listed() {
        let folder = tempfile::tempdir().expect("create a directory");
        for name in ["db-0", "db-2", "other-1"] {
            fs::create_dir_all(folder.path().join(name)).expect("create a directory");
            fs::write(folder.path().join(name).join("mark.json"), "{}").expect("write the annotations");
        }
        fs::create_dir_all(folder.path().join("db-1")).expect("create a directory");
        let addressing = Addressing::Loopback { base_port: 28_379 };
        let server = addressing.name_server().expect("loopback has a DNS server");
        let records = Records::open(folder.path().to_owned(), "db", addressing).await.expect("a free port");
        let serving = tokio::spawn(records.serve());
        let names = Names::asking([server]);
        let target = |port| SrvTarget { host: "127.0.0.1".to_owned(), port };
        let found = names.targets("_etcd-server._tcp.db.kvorum.internal").await.expect("a response");
        assert_eq!(found, [target(28_380), target(28_384)]);
        let others = names.targets("_etcd-server-ssl._tcp.db.kvorum.internal").await.expect("a response");
        assert_eq!(others, []);
        serving.abort();
    }

    #[test]
    fn only_a_complete_query_gets_a_response() {
        let query = b"\x00\x07\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x01a\x00\x00\x21\x00\x01";
        assert!(respond(query, "a", &[1]).is_some());
        for length in 0..query.len() {
            assert_eq!(respond(&query[..length], "a", &[1]), None, "{length}");
        }
        let mut response = query.to_vec();
        response[2] |= 0x80;
        assert_eq!(respond(&response, "a", &[1]), None);
    }
}
