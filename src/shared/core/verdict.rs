//! The verdict on a member: may it serve, may it lead, and why not.
//!
//! The part that detects a [`Cause`] only adds it to the verdict. The table below decides its effects, for admission,
//! probes, metrics, `/kvorum/state` and the tools alike. For example, a member with a hung WAL has the causes
//! `WalStalled` and `Stuck`, so it is not ready, sends its clients away, and hands its leadership over.
//!
//! No cause fails liveness. A storage fault never withholds a vote, and only delays a campaign.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a cause does to the member's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Clients {
    Served,
    /// The member closes its connections, and serves only the calls that their clients would not retry.
    Drained,
    /// The member is not ready. A call waits for the cause to end.
    Waiting,
    /// The member is not ready, and some or all calls fail.
    Failed,
    /// The member is not ready, fails each call that needs Raft, and closes its connections.
    SentAway,
}

macro_rules! causes {
    ($($name:ident: $clients:ident, $may_lead:literal, $text:literal, $action:literal;)*) => {
        /// Why a member may not serve or lead. An earlier cause explains more than a later one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $(#[doc = $text] $name,)*
        }

        impl Cause {
            pub const ALL: &[Cause] = &[$(Self::$name),*];

            /// Returns the name in JSON and in metrics.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// Returns what the user does about the cause, in Markdown. `make generate` copies it to the manual.
            pub fn action(self) -> &'static str {
                match self { $(Self::$name => $action,)* }
            }

            fn clients(self) -> Clients {
                match self { $(Self::$name => Clients::$clients,)* }
            }

            fn may_lead(self) -> bool {
                match self { $(Self::$name => $may_lead,)* }
            }
        }

        impl fmt::Display for Cause {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$name => $text,)* })
            }
        }
    };
}

// Each row has the effect on clients, whether the member may lead, the text and the action.
causes! {
    DataTooNew: Failed, false, "a later release has written its data directory",
        "Follow [the action for this code](docs/fix/member.md#the-data-cannot-be-used).";
    DataCopied: Failed, false, "its data directory is a copy",
        "Follow [the action for this code](docs/fix/member.md#the-data-cannot-be-used).";
    DataDiverged: Failed, false, "its data directory holds writes that the cluster has lost",
        "Follow [the action for this code](docs/fix/member.md#the-data-cannot-be-used).";
    DataLost: Failed, false, "its data directory was emptied or replaced",
        "Follow [the action for this code](docs/fix/member.md#the-data-cannot-be-used).";
    DataCorrupt: Failed, false, "its data directory is corrupt",
        "Follow [the action for this code](docs/fix/member.md#the-data-cannot-be-used).";
    Refused: Failed, false, "its flags do not fit its data directory or its cluster",
        "Read `reason`, and [correct the setting](docs/fix/member.md#the-settings-lead-to-no-cluster).";
    Held: Failed, false, "it runs with --kvorum-hold",
        "Restart the member without `--kvorum-hold`, unless you are recovering the cluster.";
    Removed: Failed, false, "it has been removed from the cluster",
        "Stop the member, or [add it again](docs/hosts/members.md#add-a-member) with an empty data directory.";
    Starting: Failed, false, "it is starting",
        "Wait. If it lasts, start the members that `reason` and `waitingFor` name.";
    Stopping: Failed, true, "it is stopping",
        "Wait for the member to exit.";
    NotAdmitted: Waiting, false, "it waits for a quorum of the other voters to admit its data directory",
        "Start the other voters, so that they can [admit it](docs/fix/quorum-on-hosts.md#members-that-wait-to-be-admitted).";
    VolumeFull: Failed, false, "its volume is full",
        "[Free space on its volume](docs/fix/full.md#another-program-fills-the-volume).";
    MemoryFull: Failed, false, "the data has outgrown its memory limit, which is lower than that of the other voters",
        "[Restart the member with more memory](docs/fix/full.md#one-voter-has-less-memory).";
    Repairing: Served, false, "it is repairing damaged files",
        "Wait. If it lasts, [check the repair](docs/fix/damaged-data.md#damaged-files).";
    FetchingFiles: Served, false, "it is fetching the files of an import",
        "Wait until the member has the files of the import.";
    WalStalled: SentAway, false, "its WAL is not being synced; check whether that volume is full or hung",
        "[Check whether the WAL's volume is full or hung](docs/fix/member.md#a-member-has-stalled).";
    ApplyStalled: SentAway, false, "it cannot apply entries; check whether its data volume is full, hung or damaged",
        "[Check whether the data volume is full, hung or damaged](docs/fix/member.md#a-member-has-stalled).";
    NoLeader: Waiting, true, "it has no leader",
        "Check the other members, and the network to their peer URLs.";
    ReplicationStalled: SentAway, false, "it is waiting for entries or a snapshot from the leader",
        "Wait for the transfer. If it lasts, [read the log](docs/fix/member.md#a-member-has-stalled).";
    ForwardingBlocked: Failed, true, "cannot connect to the leader to forward writes",
        "Check the network to the leader's peer URL.";
    CatchingUp: Waiting, true, "it has not caught up since its start",
        "Wait until the member has caught up.";
    ReadFailed: Failed, true, "a linearizable read has failed",
        "Read the member's log, and check that the cluster has a leader.";
    Unknown: Failed, true, "it reports a cause from a later release",
        "Ask again with the tools of the member's release.";
    Stuck: Served, false, "it stands still behind another voter",
        "Wait, or follow the action of another cause that the member reports.";
    Drained: Drained, true, "it is sending its clients away before its removal",
        "No action is needed, because the member is about to be removed.";
}

const _: () = assert!(Cause::ALL.len() <= u32::BITS as usize);

/// The causes that apply to a member. The default has none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "VerdictJson", into = "VerdictJson")]
pub struct Verdict(u32);

impl Verdict {
    /// Reads a reported verdict. A later release may have causes that this one does not know.
    pub fn parse<'a>(may_serve: bool, names: impl IntoIterator<Item = &'a str>) -> Self {
        let causes =
            names.into_iter().filter_map(|name| Cause::ALL.iter().find(|cause| cause.name() == name));
        let known = causes.fold(Self::default(), |verdict, cause| verdict.with(*cause, true));
        if known.may_serve() { known.with(Cause::Unknown, !may_serve) } else { known }
    }

    /// Adds or removes a cause.
    #[must_use]
    pub fn with(self, cause: Cause, applies: bool) -> Self {
        let bit = 1 << cause as u32;
        Self(if applies { self.0 | bit } else { self.0 & !bit })
    }

    pub fn has(self, cause: Cause) -> bool {
        self.0 & (1 << cause as u32) != 0
    }

    /// Returns the causes, starting with the one that explains most.
    pub fn causes(self) -> impl Iterator<Item = Cause> {
        // Every request asks, so a healthy member must not visit the list.
        let end = (u32::BITS - self.0.leading_zeros()) as usize;
        Cause::ALL[..end].iter().copied().filter(move |cause| self.has(*cause))
    }

    pub fn may_serve(self) -> bool {
        self.first_with(&[Clients::Waiting, Clients::Failed, Clients::SentAway]).is_none()
    }

    /// A member that may not lead hands over, and campaigns only after the others have had their chance.
    pub fn may_lead(self) -> bool {
        self.causes().all(Cause::may_lead)
    }

    /// Returns why the member may not serve, unless a call can wait for the cause to end.
    pub fn failure(self) -> Option<Cause> {
        self.first_with(&[Clients::Failed, Clients::SentAway])
    }

    /// Returns why the member stands still while a quorum continues.
    pub fn stall(self) -> Option<Cause> {
        self.first_with(&[Clients::SentAway])
    }

    /// Returns whether the member closes its connections, and holds new ones.
    pub fn sends_clients_away(self) -> bool {
        self.first_with(&[Clients::SentAway, Clients::Drained]).is_some()
    }

    /// Returns the stall if it is on the member's own disk, and the member knows no reason that ends by itself.
    pub fn hung_disk(self) -> Option<Cause> {
        self.causes().next().filter(|cause| matches!(cause, Cause::WalStalled | Cause::ApplyStalled))
    }

    fn first_with(self, effects: &[Clients]) -> Option<Cause> {
        self.causes().find(|cause| effects.contains(&cause.clients()))
    }
}

impl From<Cause> for Verdict {
    fn from(cause: Cause) -> Self {
        Self::default().with(cause, true)
    }
}

impl fmt::Debug for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.causes()).finish()
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct VerdictJson {
    may_serve: bool,
    may_lead: bool,
    causes: Vec<String>,
}

impl From<Verdict> for VerdictJson {
    fn from(verdict: Verdict) -> Self {
        let causes = verdict.causes().map(|cause| cause.name().to_owned()).collect();
        Self { may_serve: verdict.may_serve(), may_lead: verdict.may_lead(), causes }
    }
}

impl From<VerdictJson> for Verdict {
    fn from(json: VerdictJson) -> Self {
        Self::parse(json.may_serve, json.causes.iter().map(String::as_str))
    }
}
