//! A name server for one cluster on this machine, which lists its members by SRV records until they have formed.
//! In Kubernetes their headless Service does that.
//!
//! It speaks no more of DNS than members ask (RFC 1035, RFC 2782). Targets are addresses spelled as names: nobody
//! here has a name.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tokio::net::UdpSocket;

use crate::names::{Addressing, MemberName};

const SERVICE: &str = "_etcd-server._tcp";

/// Types and classes of records, and codes of answers.
const TYPE_SRV: u16 = 33;
const CLASS_IN: u16 = 1;
const NO_ERROR: u16 = 0;
const NO_SUCH_NAME: u16 = 3;

/// The header of a message, without the question that follows.
const HEADER_BYTES: usize = 12;

/// No question is larger.
const QUESTION_BYTES_MAX: usize = 1024;

/// The members whose folders lie in one place.
pub(super) struct Records {
    socket: UdpSocket,
    members: PathBuf,
    cluster: String,
    addressing: Addressing,
}

impl Records {
    /// Takes the port; nobody is answered yet.
    ///
    /// # Errors
    /// When another program has it.
    pub(super) async fn open(members: PathBuf, cluster: &str, addressing: Addressing) -> io::Result<Records> {
        let at = addressing
            .name_server()
            .ok_or_else(|| io::Error::other("the built-in DNS server requires loopback addressing"))?;
        let socket = UdpSocket::bind(at).await?;
        Ok(Records { socket, members, cluster: cluster.to_owned(), addressing })
    }

    /// Answers for as long as it is polled.
    pub(super) async fn serve(self) {
        let name = format!("{SERVICE}.{}", self.addressing.records_domain(&self.cluster));
        let mut question = [0; QUESTION_BYTES_MAX];
        loop {
            let Ok((length, from)) = self.socket.recv_from(&mut question).await else { continue };
            // Who is not answered asks again.
            let ports = self.ports().unwrap_or_default();
            if let Some(answer) = answer(&question[..length], &name, &ports) {
                let _ = self.socket.send_to(&answer, from).await;
            }
        }
    }

    /// The peer ports of the members that were begun.
    fn ports(&self) -> io::Result<Vec<u16>> {
        let begun = |path: &Path| path.join("mark.json").exists();
        let folders = fs::read_dir(&self.members)?.flatten().filter(|entry| begun(&entry.path()));
        let names = folders.filter_map(|entry| MemberName::parse(&self.cluster, entry.file_name().to_str()?));
        let port = |name: MemberName| self.addressing.peer_url(&name).rsplit_once(':')?.1.parse().ok();
        Ok(names.filter_map(port).collect())
    }
}

/// What is answered to a message; `None` to one that is no question. Pure.
fn answer(message: &[u8], name: &str, ports: &[u16]) -> Option<Vec<u8>> {
    let (asked, end) = question(message)?;
    let kind = u16::from_be_bytes([*message.get(end)?, *message.get(end + 1)?]);
    let known = asked.eq_ignore_ascii_case(name);
    let ports = if known && kind == TYPE_SRV { ports } else { &[] };
    let code = if known { NO_ERROR } else { NO_SUCH_NAME };
    let wants_recursion = u16::from(message[2] & 1) << 8;
    // An answer, of one who decides.
    let flags = 0x8400 | wants_recursion | code;
    let count = u16::try_from(ports.len()).ok()?;
    let mut answer = message[..2].to_vec();
    for number in [flags, 1, count, 0, 0] {
        answer.extend(number.to_be_bytes());
    }
    answer.extend(&message[HEADER_BYTES..end + 4]);
    for port in ports {
        let target = b"\x03127\x010\x010\x011\x00";
        // The name stands in the question; it may be kept for no time.
        for number in [0xc00c, TYPE_SRV, CLASS_IN, 0, 0, 6 + target.len() as u16, 0, 0, *port] {
            answer.extend(number.to_be_bytes());
        }
        answer.extend(target);
    }
    Some(answer)
}

/// The name in a message that asks for one, and where it ends.
fn question(message: &[u8]) -> Option<(String, usize)> {
    let is_question = *message.get(2)? & 0x80 == 0 && message.get(4..6)? == [0, 1];
    let (mut at, mut labels) = (HEADER_BYTES, Vec::new());
    loop {
        let length = usize::from(*message.get(at)?);
        at += 1;
        if length == 0 {
            break;
        }
        labels.push(std::str::from_utf8(message.get(at..at + length)?).ok()?);
        at += length;
    }
    (is_question && message.len() >= at + 4).then(|| (labels.join("."), at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_client::{Names, SrvTarget};

    #[tokio::test]
    async fn members_that_were_begun_are_listed() {
        let folder = tempfile::tempdir().expect("a folder");
        for name in ["db-0", "db-2", "other-1"] {
            fs::create_dir_all(folder.path().join(name)).expect("a folder");
            fs::write(folder.path().join(name).join("mark.json"), "{}").expect("a mark");
        }
        fs::create_dir_all(folder.path().join("db-1")).expect("a folder");
        let addressing = Addressing::Loopback { base_port: 28_379 };
        let server = addressing.name_server().expect("there is one");
        let records = Records::open(folder.path().to_owned(), "db", addressing).await.expect("a free port");
        let serving = tokio::spawn(records.serve());
        let names = Names::asking([server]);
        let target = |port| SrvTarget { host: "127.0.0.1".to_owned(), port };
        let found = names.targets("_etcd-server._tcp.db.kvorum.internal").await.expect("an answer");
        assert_eq!(found, [target(28_380), target(28_384)]);
        let others = names.targets("_etcd-server-ssl._tcp.db.kvorum.internal").await.expect("an answer");
        assert_eq!(others, []);
        serving.abort();
    }

    #[test]
    fn what_is_no_question_is_not_answered() {
        let question = b"\x00\x07\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x01a\x00\x00\x21\x00\x01";
        assert!(answer(question, "a", &[1]).is_some());
        for length in 0..question.len() {
            assert_eq!(answer(&question[..length], "a", &[1]), None, "{length}");
        }
        let mut answered = question.to_vec();
        answered[2] |= 0x80;
        assert_eq!(answer(&answered, "a", &[1]), None);
    }
}
