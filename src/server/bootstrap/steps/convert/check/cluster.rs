//! The checks that ask the running cluster. They connect only to the given endpoints.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use kvorum_client::{Client, Consistency, Error, ServerKind, ServerState};
use kvorum_core::types::{MemberId, Revision};
use kvorum_proto::etcdserverpb as pb;

use super::super::version::upgrade_advice;
use super::{Checked, ConversionVerdict, Files, failed, unknown};

/// A hash reads the whole database.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);

pub(super) struct Survey {
    pub cluster: u64,
    pub members: Vec<pb::Member>,
    /// The members that an endpoint has reached, by ID.
    reached: BTreeMap<u64, (Client, pb::StatusResponse)>,
    /// A voter that has responded.
    client: Client,
}

fn cannot_ask(error: Error) -> ConversionVerdict {
    let advice = match error.is_denied() {
        true => "Pass the --user or certificate of a user with the root role",
        false => "Check --endpoints and the TLS flags, and that etcd is running",
    };
    unknown(format!("cannot ask etcd: {error}. {advice}"))
}

/// Returns the report of an endpoint at which Kvorum has been started, but does not serve yet.
pub(super) async fn find_starting_kvorum(client: &Client) -> Option<String> {
    let members: Vec<_> = client.clone().patient(false).each().collect();
    let states = join_all(members.iter().map(|member| member.state())).await;
    client.endpoints().zip(states).find_map(|(endpoint, state)| {
        let state = state.ok()?;
        matches!(state.state, ServerState::Starting | ServerState::Refused)
            .then(|| format!("{endpoint} already runs Kvorum, which reports {:?}", state.reason))
    })
}

impl Survey {
    pub(super) async fn take(client: &Client) -> Checked<Self> {
        let client = client.clone().patient(false);
        if client.server_kind().await.map_err(cannot_ask)? == ServerKind::Kvorum {
            return Err(failed("the endpoint already runs Kvorum. Pass etcd's --endpoints"));
        }
        let list = client.members(Consistency::Linearizable).await.map_err(cannot_ask)?;
        let cluster = list.header.unwrap_or_default().cluster_id;
        let (mut reached, mut last) = (BTreeMap::new(), Error::NoEndpoint);
        for (status, member) in
            join_all(client.each().map(async |member| (member.status().await, member))).await
        {
            match status.map(|status| (status.header.unwrap_or_default(), status)) {
                Ok((header, status)) if header.cluster_id == cluster => {
                    reached.extend([(header.member_id, (member, status))])
                }
                Ok(_) => {
                    return Err(failed("--endpoints names members of several clusters. Pass those of one"));
                }
                Err(error) => last = error,
            }
        }
        let client = reached
            .values()
            .find(|(_, status)| !status.is_learner)
            .ok_or_else(|| cannot_ask(last))?
            .0
            .clone();
        Ok(Self { cluster, members: list.members, reached, client })
    }

    pub(super) fn describe(&self) -> String {
        format!("etcd cluster {:x} responds", self.cluster)
    }

    pub(super) fn check_version(&self, files: Option<&Files>) -> Checked {
        let mut versions: Vec<_> = self.reached.values().map(|(_, status)| status.version.as_str()).collect();
        versions.sort_unstable();
        versions.dedup();
        let stored = files.and_then(|files| files.applied.cluster_version.as_deref());
        match versions.iter().copied().chain(stored).find_map(upgrade_advice) {
            Some(advice) => Err(failed(advice)),
            None => Ok(format!("etcd {}", versions.join(" and "))),
        }
    }

    pub(super) fn check_members(&self) -> Checked {
        let missing: Vec<_> =
            self.members.iter().filter(|member| !self.reached.contains_key(&member.id)).collect();
        let advice = missing.iter().map(|pb::Member { id, name, client_ur_ls, .. }| match name.is_empty() {
            true => format!("member {id:x} was added but has never started. Start it, or run `etcdctl member remove {id:x}`"),
            false => format!(
                "no endpoint reached member {name:?}, and a conversion needs every member. Start it and add {:?} to \
                 --endpoints. If it is lost, run `etcdctl member remove {id:x}`",
                client_ur_ls.join(",")
            ),
        });
        match advice.collect::<Vec<_>>().join("; ") {
            advice if advice.is_empty() => Ok("every member responds".into()),
            advice if missing.iter().any(|member| member.name.is_empty()) => Err(failed(advice)),
            advice => Err(unknown(advice)),
        }
    }

    pub(super) async fn check_alarms(&self) -> Checked {
        // Listing the alarms would add an entry to etcd's log.
        let errors = self.client.status().await.map_err(cannot_ask)?.errors;
        if errors.is_empty() {
            return Ok("no alarm is active".into());
        }
        Err(failed(format!(
            "etcd reports {:?}, and the converted cluster keeps its alarms. Run `kvorumctl status` on these endpoints, \
             and follow its advice",
            errors.join(", ").trim()
        )))
    }

    pub(super) async fn check_hashes(&self) -> Checked {
        let voters: Vec<_> =
            self.members.iter().filter(|member| !member.is_learner && !member.name.is_empty()).collect();
        if voters.len() == 1 {
            return Ok("there is only one voter".into());
        }
        let hash_at = |revision| {
            try_join_all(voters.iter().map(move |voter| async move {
                let (client, _) = self
                    .reached
                    .get(&voter.id)
                    .ok_or_else(|| unknown("the members check must pass first"))?;
                client
                    .clone()
                    .with_call_timeout(HASH_TIMEOUT)
                    .hash_kv(Revision(revision))
                    .await
                    .map_err(cannot_ask)
            }))
        };
        // Some releases refuse an explicit revision if they are compacted at it, as an idle cluster often is.
        let mut hashes = hash_at(0).await?;
        let revision = |hash: &pb::HashKvResponse| hash.header.unwrap_or_default().revision;
        let common = hashes.iter().map(revision).min().unwrap_or(0);
        if hashes.iter().any(|hash| revision(hash) != common) {
            hashes = hash_at(common).await?;
        }
        if hashes.iter().any(|hash| hash.compact_revision != hashes[0].compact_revision) {
            return Err(unknown("the members are compacted at different revisions. Run the check again"));
        }
        if hashes.iter().all(|hash| hash.hash == hashes[0].hash) {
            return Ok(format!("the voters have the same data at revision {common}"));
        }
        let hashes =
            voters.iter().zip(hashes).map(|(voter, hash)| format!("{:?} has {}", voter.name, hash.hash));
        Err(failed(format!(
            "the hashes at revision {common} differ: {}. Remove the member in the minority, and add it again with an \
             empty data directory",
            hashes.collect::<Vec<_>>().join(", ")
        )))
    }

    /// Validates a snapshot as an import does. The database file itself changes too fast for a long read.
    pub(super) async fn check_database(&self, MemberId(id): MemberId, scratch: &Path) -> Checked {
        let (client, whose) = match self.reached.get(&id) {
            Some((_, status)) if status.is_learner => (&self.client, "a voter's"),
            Some((client, _)) => (client, "this member's"),
            None => {
                return Err(unknown(format!(
                    "no endpoint reached member {id:x}. Add its client URL to --endpoints"
                )));
            }
        };
        let cannot_save = |error| {
            unknown(format!(
                "cannot save a snapshot: {error}. Pass a --scratch-dir with space for the database"
            ))
        };
        let mut file = std::fs::File::create(scratch).map_err(cannot_save)?;
        let mut stream = client.snapshot().await.map_err(cannot_ask)?;
        while let Some(chunk) = stream.next().await.transpose().map_err(cannot_ask)? {
            file.write_all(&chunk.blob).map_err(cannot_save)?;
        }
        match kvorum_snapshot::validate(scratch, |_, _| {}, &|_, _| {}).map_err(|error| error.error) {
            Ok(summary) => Ok(format!("{whose} database can be imported at revision {}", summary.revision)),
            Err(kvorum_snapshot::Error::Io(error)) => Err(cannot_save(error)),
            Err(error) => Err(super::directory::unusable(error)),
        }
    }
}
