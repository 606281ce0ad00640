//! Calls on a machine that stalls: an answer may come too late, and the leadership may move under a call. Such a
//! call is made again until somebody answers; every other answer is the server's word, for the story to judge.

use kvorum::client::{Client, Code, Consistency, Error, Role};
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::MemberId;

use super::member::PATIENCE;
use super::wait::until;

/// Whether this tells of the moment and not of the request: no leader, no answer in time, no connection, or
/// connections younger than strict reconfiguration wants them.
pub(crate) fn may_pass(error: &Error) -> bool {
    match error {
        Error::Deadline { .. } | Error::Unreachable { .. } => true,
        Error::Answered { code: Code::Unavailable, .. } => true,
        // A connection that broke under the call.
        Error::Answered { code: Code::Unknown, text, .. } => !text.starts_with("etcdserver: "),
        _ => false,
    }
}

/// The server's word on a call that may be made twice.
pub(crate) async fn answer<T>(mut call: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    until("an answer", PATIENCE, async || match call().await {
        Err(error) if may_pass(&error) => Err(error.to_string()),
        answer => Ok(answer),
    })
    .await
}

/// A read that must be answered.
pub(crate) async fn range(client: &Client, request: &pb::RangeRequest) -> pb::RangeResponse {
    answer(async || client.range(request).await).await.expect("a read is answered")
}

/// The members, as a quorum confirms them.
pub(crate) async fn members(client: &Client) -> Vec<pb::Member> {
    let list = answer(async || client.members(Consistency::Linearizable).await).await;
    list.expect("a list is answered").members
}

/// Adds a member, waiting out the time that strict reconfiguration wants connections to have lasted. One whose
/// answer was lost is found in the list.
pub(crate) async fn add_member(client: &Client, peer_url: &str, role: Role) -> MemberId {
    let urls = [peer_url.to_owned()];
    until("the member to be added", PATIENCE, async || {
        let refused = match client.add_member(&urls, role, None).await {
            Ok(added) => return Ok(MemberId(added.member.expect("the new member is told").id)),
            Err(error) => error.to_string(),
        };
        let list = client.members(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        let listed = list.members.iter().find(|member| member.peer_ur_ls == urls);
        listed.map(|member| MemberId(member.id)).ok_or(refused)
    })
    .await
}

/// Has a learner vote as soon as it is in step.
pub(crate) async fn promote_member(client: &Client, learner: MemberId) {
    change(
        client,
        "the learner to be promoted",
        async || client.promote_member(learner, None).await.map(drop),
        |list| list.iter().any(|member| member.id == learner.0 && !member.is_learner),
    )
    .await;
}

/// Removes a member, waiting out the same time as [`add_member`].
pub(crate) async fn remove_member(client: &Client, member: MemberId) {
    change(
        client,
        "the member to be removed",
        async || client.remove_member(member, None).await.map(drop),
        |list| list.iter().all(|listed| listed.id != member.0),
    )
    .await;
}

/// Asks for a change until it is made, also when only the list tells that it was.
async fn change(
    client: &Client,
    what: &str,
    mut ask: impl AsyncFnMut() -> Result<(), Error>,
    is_made: impl Fn(&[pb::Member]) -> bool,
) {
    until(what, PATIENCE, async || {
        let Err(refused) = ask().await else { return Ok(()) };
        let list = client.members(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        if is_made(&list.members) { Ok(()) } else { Err(refused.to_string()) }
    })
    .await;
}
