//! Further clusters beside the one under test, that lose so many disks that no majority is left, or all
//! of their Pods.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tokio::runtime::Handle;

use crate::bench::Bench;
use crate::births::end;
use crate::cluster::Access;
use crate::scenes::{STEP, Stage, condition, text, wait_ready};
use crate::walk_through::typed;
use crate::writers::Writers;

/// Two of three disks are lost: the operator waits for leave, since something may be missing.
pub(crate) fn automatic(stage: &Stage) -> Result<()> {
    by_leave(stage.bench, "lost-automatic", "Automatic")
}

pub(crate) fn confirm(stage: &Stage) -> Result<()> {
    by_leave(stage.bench, "lost-confirm", "Confirm")
}

fn by_leave(bench: &'static Bench, name: &'static str, policy: &str) -> Result<()> {
    let (lost, writers) = two_of_three(bench, name, policy)?;
    lost.planned("LossPossible", "AwaitingConfirmation")?;
    lost.confirmed(&[1, 3, 4])?;
    lost.has_kept(writers)?;
    lost.end()
}

/// The operator only tells, and a person does it by the commands of the documents.
pub(crate) fn manual(stage: &Stage) -> Result<()> {
    let (lost, writers) = two_of_three(stage.bench, "db", "Manual")?;
    lost.planned("LossPossible", "ManualOnly")?;
    lost.bench.wait("only one Pod is left", STEP, || Ok(lost.pods()?.len() == 1))?;
    let left = lost.pods()?;
    std::thread::sleep(std::time::Duration::from_secs(5));
    ensure!(lost.pods()? == left, "a member was touched: {left:?}, {:?}", lost.pods()?);
    typed(lost.bench, "docs/fix/quorum-on-kubernetes.md", "By hand, under the operator")?;
    lost.serves(&[1, 3, 4])?;
    lost.has_kept(writers)?;
    lost.end()
}

/// A cluster that clients have written to, and that has lost two of its three disks.
fn two_of_three(bench: &'static Bench, name: &'static str, policy: &str) -> Result<(Lost, Writers)> {
    let lost = Lost::formed(bench, name, 3, policy)?;
    let writers = lost.written()?;
    // What was acknowledged stands in every log then, so in that of the one who is left.
    writers.rest();
    lost.lose(&[0, 2])?;
    Ok((lost, writers))
}

/// One of two disks is one of every majority: nobody is asked, and whatever was acknowledged until then is there.
pub(crate) fn half(stage: &Stage) -> Result<()> {
    let lost = Lost::formed(stage.bench, "lost-half", 2, "Automatic")?;
    let writers = lost.written()?;
    lost.lose(&[0])?;
    lost.bench.wait("it is recovered without anybody", STEP * 2, || {
        let history = lost.status()?["recovery"]["history"].clone();
        Ok(history[0]["automatic"] == true && history[0]["verdict"] == "Lossless")
    })?;
    lost.serves(&[1, 2])?;
    lost.has_kept(writers)?;
    lost.end()
}

/// All Pods are gone at once, with good disks: a plain restart.
pub(crate) fn all_pods_deleted(stage: &Stage) -> Result<()> {
    let lost = Lost::formed(stage.bench, "all-pods", 3, "Automatic")?;
    let writers = lost.written()?;
    let (before, claims) = (lost.pods()?, lost.uids("persistentvolumeclaims")?);
    let ours = format!("kvorum.dev/cluster={}", lost.name);
    lost.bench.kubectl(&["delete", "pods", "--selector", &ours, "--force", "--grace-period=0"])?;
    lost.bench.wait("all Pods are others", STEP * 2, || {
        let after = lost.pods()?;
        Ok(after.len() == 3 && after.iter().all(|(name, uid)| before.get(name).is_some_and(|old| old != uid)))
    })?;
    lost.serves(&[0, 1, 2])?;
    ensure!(lost.uids("persistentvolumeclaims")? == claims, "other claims than before");
    ensure!(lost.status()?["epoch"].is_null(), "it was begun anew: {}", lost.status()?["epoch"]);
    lost.has_kept(writers)?;
    lost.end()
}

/// A cluster with one key.
pub(crate) struct Lost {
    pub(crate) bench: &'static Bench,
    pub(crate) name: &'static str,
}

impl Lost {
    /// The majority's return is waited for less long than by default.
    fn formed(bench: &'static Bench, name: &'static str, replicas: usize, policy: &str) -> Result<Lost> {
        Lost::formed_with(bench, name, replicas, &format!("{{policy: {policy}, detectionWindowSeconds: 5}}"))
    }

    pub(crate) fn formed_with(
        bench: &'static Bench,
        name: &'static str,
        replicas: usize,
        recovery: &str,
    ) -> Result<Lost> {
        let lost = Lost { bench, name };
        bench.apply_exact_cluster(name, &format!("{{replicas: {replicas}, recovery: {recovery}}}"))?;
        wait_ready(bench, name, replicas, STEP * 2)?;
        bench.wait("its members are recorded", STEP, || {
            let recorded = lost.status()?["recovery"]["membership"].clone();
            Ok(recorded["managed"] == true && recorded["changing"].is_null())
        })?;
        bench.run(lost.service()?.etcdctl(bench).args(["put", "kept", name]))?;
        Ok(lost)
    }

    pub(crate) fn service(&self) -> Result<Access> {
        Access::to_service(self.bench, self.name)
    }

    /// By clients that go on with it.
    fn written(&self) -> Result<Writers> {
        let writers = Writers::start(self.bench, self.service()?);
        self.bench.wait("clients write", STEP, || Ok(writers.acknowledged() > 50))?;
        Ok(writers)
    }

    /// They write again, and whatever was acknowledged to them before is there.
    fn has_kept(&self, writers: Writers) -> Result<()> {
        writers.resume(self.service()?);
        let before = writers.acknowledged();
        self.bench.wait("they write again", STEP, || Ok(writers.acknowledged() > before))?;
        let (told, ()) = Handle::current().block_on(async { (writers.check().await, writers.stop().await) });
        self.bench.say(told?);
        Ok(())
    }

    /// Claims first, so that no Pod is made again on one; and all at once, so that none is replaced meanwhile.
    pub(crate) fn lose(&self, ordinals: &[u32]) -> Result<()> {
        let members: Vec<_> = ordinals.iter().map(|ordinal| format!("{}-{ordinal}", self.name)).collect();
        let members = members.iter().map(String::as_str);
        for kind in ["persistentvolumeclaim", "pod"] {
            let delete: Vec<_> =
                ["delete", kind, "--wait=false"].into_iter().chain(members.clone()).collect();
            self.bench.kubectl(&delete)?;
        }
        Ok(())
    }

    fn cluster(&self) -> Result<Value> {
        self.bench.api.get("kvorumclusters", self.name)
    }

    pub(crate) fn status(&self) -> Result<Value> {
        Ok(self.cluster()?["status"].clone())
    }

    /// Names and identities of its objects of one kind.
    fn uids(&self, kind: &str) -> Result<BTreeMap<String, String>> {
        let items = self.bench.api.of_cluster(kind, self.name)?;
        let uid = |item: &Value| (text(&item["metadata"]["name"]), text(&item["metadata"]["uid"]));
        Ok(items.iter().map(uid).collect())
    }

    fn pods(&self) -> Result<BTreeMap<String, String>> {
        self.uids("pods")
    }

    /// There is a plan that nobody has begun to carry out.
    fn planned(&self, verdict: &str, reason: &str) -> Result<()> {
        self.bench.wait(&format!("{} has a plan: {verdict}, {reason}", self.name), STEP * 2, || {
            let cluster = self.cluster()?;
            let plan = &cluster["status"]["recovery"]["plan"];
            let told = condition(&cluster, "Recovery");
            if plan["verdict"] != verdict || told["reason"] != reason {
                bail!("{plan} {told} {}", cluster["status"]["operation"]);
            }
            ensure!(plan["begun"].is_null(), "it is carried out: {plan}");
            Ok(true)
        })
    }

    /// A person agrees to the plan; these are the members then.
    fn confirmed(&self, ordinals: &[u32]) -> Result<()> {
        let plan = text(&self.status()?["recovery"]["plan"]["id"]);
        let leave = format!("kvorum.dev/confirm-recovery={plan}");
        self.bench.kubectl(&["annotate", "kvorumcluster", self.name, &leave])?;
        self.serves(ordinals)?;
        let epoch = text(&self.status()?["epoch"]);
        ensure!(epoch == format!("1-{plan}"), "plan {plan} began epoch {epoch}");
        Ok(())
    }

    fn serves(&self, ordinals: &[u32]) -> Result<()> {
        wait_ready(self.bench, self.name, ordinals.len(), STEP * 3)?;
        let status = self.status()?;
        let members = status["members"].as_array().context("no members")?;
        let voters: Vec<_> = members
            .iter()
            .filter(|member| member["role"] == "Voter")
            .map(|member| text(&member["name"]))
            .collect();
        let expected: Vec<_> = ordinals.iter().map(|ordinal| format!("{}-{ordinal}", self.name)).collect();
        ensure!(voters == expected, "the voters are {voters:?}, not {expected:?}");
        let get = ["get", "kept", "--print-value-only"];
        let kept = self.bench.run(self.service()?.etcdctl(self.bench).args(get))?;
        ensure!(kept.trim() == self.name, "what was written reads {kept:?}");
        Ok(())
    }

    pub(crate) fn end(self) -> Result<()> {
        end(self.bench, self.name)
    }
}
