//! Clusters for the unit tests.

use kvorum_api::{KvorumCluster, Phase};

pub(crate) const NOW: &str = "2026-03-01T12:00:00Z";

pub(crate) fn cluster() -> KvorumCluster {
    let manifest = "
        metadata: {name: db, namespace: prod, generation: 1}
        spec: {}
        status:
          observedGeneration: 1
          phase: Running
          leader: db-0
          readyMembers: 3/3
          endpoints: ['https://db-client.prod.svc:2379']
          storage: {usedBytes: 536870912, quotaBytes: 2147483648, usedPercent: 25}
          tls:
            certificates: [{name: peer, notAfter: '2026-05-01T12:00:00Z', caNotAfter: '2027-03-01T12:00:00Z'}]
          members:
          - {name: db-0, role: Voter, leader: true, health: Healthy, state: InStep, node: a}
          - {name: db-1, role: Voter, leader: false, health: Healthy, state: InStep, node: b}
          - {name: db-2, role: Voter, leader: false, health: Healthy, state: InStep, node: c}
          conditions:
          - {type: Ready, status: 'True', reason: AsSpecified, message: '', observedGeneration: 1,
             lastTransitionTime: '2026-03-01T11:00:00Z'}";
    serde_yaml::from_str(manifest).expect("the fixture is valid")
}

pub(crate) fn without_quorum() -> KvorumCluster {
    let recovery = "
        plan:
          id: 7f3c09
          epoch: 1-7f3c09
          source: db-0
          verdict: LossPossible
          why: [only one volume is left]
          survivors: [{member: db-0, last: {term: 2, index: 9}, committed: {term: 2, index: 8}, checksum: ok}]
          absent: [db-1, db-2]
          token: t";
    let mut cluster = cluster();
    let status = cluster.status.get_or_insert_default();
    (status.phase, status.leader, status.conditions) = (Some(Phase::Unavailable), None, Vec::new());
    status.recovery = serde_yaml::from_str(recovery).expect("the fixture is valid");
    cluster
}
