//! Calls that are retried after a transient error, because a busy machine can cause a timeout or an election at any
//! moment. Every other result goes to the test.

use kvorum_client::{Client, Code, Consistency, Error, Role};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb as pb;

use crate::wait::{WAIT_TIMEOUT, until};

/// Returns whether the same request may succeed later.
pub fn is_transient(error: &Error) -> bool {
    match error {
        Error::Deadline { .. } | Error::Unreachable { .. } => true,
        Error::Answered { code: Code::Unavailable, .. } => true,
        // A connection that broke under the call.
        Error::Answered { code: Code::Unknown, text, .. } => !text.starts_with("etcdserver: "),
        _ => false,
    }
}

/// Repeats an idempotent call until its result is not a transient error.
pub async fn retry<T>(mut call: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    until("a response", WAIT_TIMEOUT, async || match call().await {
        Err(error) if is_transient(&error) => Err(error.to_string()),
        result => Ok(result),
    })
    .await
}

/// Makes a read that must succeed.
pub async fn range(client: &Client, request: &pb::RangeRequest) -> pb::RangeResponse {
    retry(async || client.range(request).await).await.expect("the read succeeds")
}

/// Returns the linearizable member list.
pub async fn members(client: &Client) -> Vec<pb::Member> {
    let list = retry(async || client.members(Consistency::Linearizable).await).await;
    list.expect("the member list succeeds").members
}

/// Adds a member once the strict reconfiguration check allows it. If a response is lost, the list has the ID.
pub async fn add_member(client: &Client, peer_url: &str, role: Role) -> MemberId {
    let urls = [peer_url.to_owned()];
    until("the member to be added", WAIT_TIMEOUT, async || {
        let refused = match client.add_member(&urls, role, None).await {
            Ok(added) => return Ok(MemberId(added.member.expect("the response has the new member").id)),
            Err(error) => error.to_string(),
        };
        let list = client.members(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        let listed = list.members.iter().find(|member| member.peer_ur_ls == urls);
        listed.map(|member| MemberId(member.id)).ok_or(refused)
    })
    .await
}

/// Promotes a learner once it is in sync.
pub async fn promote_member(client: &Client, learner: MemberId) {
    change(
        client,
        "the learner to be promoted",
        async || client.promote_member(learner, None).await.map(drop),
        |list| list.iter().any(|member| member.id == learner.0 && !member.is_learner),
    )
    .await;
}

/// Removes a member once the strict reconfiguration check allows it.
pub async fn remove_member(client: &Client, member: MemberId) {
    change(
        client,
        "the member to be removed",
        async || client.remove_member(member, None).await.map(drop),
        |list| list.iter().all(|listed| listed.id != member.0),
    )
    .await;
}

/// Requests a membership change until it succeeds or the member list shows it.
async fn change(
    client: &Client,
    what: &str,
    mut request: impl AsyncFnMut() -> Result<(), Error>,
    is_done: impl Fn(&[pb::Member]) -> bool,
) {
    until(what, WAIT_TIMEOUT, async || {
        let Err(refused) = request().await else { return Ok(()) };
        let list = client.members(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        if is_done(&list.members) { Ok(()) } else { Err(refused.to_string()) }
    })
    .await;
}
