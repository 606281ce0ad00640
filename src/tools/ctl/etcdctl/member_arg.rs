//! An argument that selects a member by its hexadecimal ID or by its name.

use kvorum_client::{Client, Consistency};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb::Member;

use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::text::{self, lossy};

/// IDs are random and have up to 16 digits. A shorter word, such as `db` or `e1`, is more likely a name.
const CERTAIN_ID_DIGITS: usize = 12;

pub(super) enum MemberArg {
    Id(MemberId),
    /// A name, or else a short ID.
    Word(String),
}

impl MemberArg {
    /// Fails with etcdctl's error for an empty argument, and under the name `etcdctl` for anything but an ID.
    pub(super) fn parse(session: &Session, arg: &[u8]) -> Result<MemberArg, String> {
        let word = lossy(arg);
        match text::parse_uint(&word, 16) {
            Ok(id) if session.is_etcdctl() || word.len() >= CERTAIN_ID_DIGITS => {
                Ok(MemberArg::Id(MemberId(id)))
            }
            Err(error) if session.is_etcdctl() || word.is_empty() => Err(error),
            _ => Ok(MemberArg::Word(word)),
        }
    }

    /// A stale list is safe, because an ID is never used again.
    pub(super) async fn resolve(self, client: &Client) -> Result<MemberId, Failure> {
        match self {
            MemberArg::Id(id) => Ok(id),
            MemberArg::Word(word) => select(&word, &client.members(Consistency::Serializable).await?.members)
                .map_err(Failure::bad_args),
        }
    }
}

fn select(word: &str, members: &[Member]) -> Result<MemberId, String> {
    let id = text::parse_uint(word, 16).ok();
    let matches =
        Vec::from_iter(members.iter().filter(|member| member.name == word || Some(member.id) == id));
    let describe = |member: &Member| format!("{:?} ({})", member.name, MemberId(member.id));
    match (&matches[..], id) {
        ([member], _) => Ok(MemberId(member.id)),
        // The server refuses it with etcd's error.
        ([], Some(id)) => Ok(MemberId(id)),
        ([], None) => {
            let all = Vec::from_iter(members.iter().map(describe)).join(", ");
            Err(format!("no member has the name or ID {word:?}; the members are {all}"))
        }
        _ => {
            let all = Vec::from_iter(matches.into_iter().map(describe)).join(", ");
            Err(format!("{word:?} matches several members: {all}; use the ID"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_selects_exactly_one_member() {
        let members = [(0x1f, "db"), (0x2f, "twin"), (0x3f, "twin"), (0x4f, "1f")].map(|(id, name)| Member {
            id,
            name: name.to_owned(),
            ..Member::default()
        });
        for (word, id) in [("db", 0x1f), ("2f", 0x2f), ("123", 0x123)] {
            assert_eq!(select(word, &members), Ok(MemberId(id)));
        }
        for (word, error) in [("twin", "several"), ("1f", "several"), ("zz", "the members are \"db\" (1f)")] {
            assert!(select(word, &members).unwrap_err().contains(error), "{word}");
        }
    }
}
