//! The scenarios of the sweep, in the order of a cluster's lifecycle: bootstrap, scaling, updates, member and node
//! failures, quorum loss, hibernation and deletion.

use std::time::Duration;

use kvorum_api::{OnDrain, Phase, RecoveryPolicy, RetentionPolicy, TimingMode};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::Release;
use serde_json::{Value, json};

use crate::names::MemberName;
use crate::observed::{Agreement, Compared, Node, PodState, TokenState, VolumeState};
use crate::plan::tests::by_hand::{add_unmanaged_member, remove_member_by_hand, remove_unmanaged_member};
use crate::plan::tests::model::World;
use crate::settings::Settings;

type Action = fn(&mut World);

/// When an event of a scenario happens.
#[derive(Clone, Copy)]
pub(super) enum When {
    /// As soon as this condition holds.
    Once(fn(&World) -> bool),
    /// A minute after progress has stopped.
    Soon,
    /// After the user has followed the advice and hours have passed.
    Late,
}

impl When {
    pub(super) fn is_immediate(&self) -> bool {
        matches!(self, When::Once(_))
    }
}

pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The size of the converged cluster at the start, or 0 for a cluster that is not bootstrapped yet.
    pub(super) members: i32,
    pub(super) begin: Action,
    /// The later events, in order.
    pub(super) then: &'static [(When, Action)],
}

const fn scenario(name: &'static str, members: i32, begin: Action) -> Scenario {
    scenario_with_events(name, members, begin, &[])
}

const fn scenario_with_events(
    name: &'static str,
    members: i32,
    begin: Action,
    then: &'static [(When, Action)],
) -> Scenario {
    Scenario { name, members, begin, then }
}

pub(super) const SCENARIOS: &[Scenario] = &[
    // --- bootstrap ---
    scenario("one member bootstraps", 0, |world| world.spec.replicas = 1),
    scenario("three members bootstrap", 0, |world| world.spec.replicas = 3),
    scenario("five members bootstrap", 0, |world| world.spec.replicas = 5),
    scenario("three members bootstrap on one machine", 0, |world| {
        world.spec.replicas = 3;
        world.on_one_machine = true;
    }),
    scenario("bootstrap with a managed discovery service", 0, |world| {
        bootstrap_with(world, 3, json!({ "discovery": { "service": {} } }))
    }),
    scenario("bootstrap with an external discovery service", 0, |world| {
        bootstrap_with(world, 3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
        world.token = Some(TokenState::Size(3));
    }),
    scenario("bootstrap with SRV records", 0, |world| {
        bootstrap_with(world, 3, json!({ "srv": { "own": {} } }))
    }),
    scenario_with_events(
        "a token of the wrong size is corrected",
        0,
        |world| {
            bootstrap_with(world, 3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
            world.token = Some(TokenState::Size(5));
        },
        &[(When::Soon, |world| world.token = Some(TokenState::Size(3)))],
    ),
    scenario_with_events(
        "SRV records come one by one",
        0,
        |world| {
            bootstrap_with(world, 3, json!({ "srv": { "own": {} } }));
            let text = "SRV records of db-members.prod.svc list 2 members (a,b), 3 would be right, and that did not change";
            world.refused.insert(world.name(2), (ReasonCode::RecordsIncomplete, text.to_owned()));
        },
        &[(When::Once(|world| world.status.phase == Some(Phase::Refused)), |world| world.refused.clear())],
    ),
    scenario_with_events(
        "a discovery service ends too early",
        0,
        |world| bootstrap_with(world, 3, json!({ "discovery": { "service": {} } })),
        &[(When::Once(are_bootstrapping), |world| {
            let terminated = PodState::Terminated { detail: "exit code 137".to_owned() };
            world.service.iter_mut().for_each(|service| service.state = terminated.clone());
        })],
    ),
    scenario_with_events(
        "a registered initial member is wiped",
        0,
        |world| bootstrap_with(world, 3, json!({ "discovery": { "service": {} } })),
        &[(When::Once(|world| world.registered.values().any(|all| all.len() == 3)), |world| {
            hit(world, 0, World::wipe);
        })],
    ),
    scenario_with_events(
        "an initial member is wiped",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(are_bootstrapping), |world| hit(world, 1, World::wipe))],
    ),
    scenario_with_events(
        "an initial member's node is gone",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(are_bootstrapping), |world| hit(world, 0, World::lose_node))],
    ),
    scenario_with_events(
        "a bad image is corrected before there is a cluster",
        0,
        |world| bad_image(world, 3),
        &[(When::Soon, |world| world.spec.image = None)],
    ),
    scenario_with_events(
        "the size changes during bootstrap",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(|world| !world.volumes.is_empty()), |world| world.spec.replicas = 1)],
    ),
    // --- scaling ---
    scenario("1 to 3", 1, |world| world.spec.replicas = 3),
    scenario("3 to 5", 3, |world| world.spec.replicas = 5),
    scenario("5 to 3", 5, |world| {
        world.leader = Some(world.list[4].id);
        world.spec.replicas = 3;
    }),
    scenario("3 to 1, volumes deleted", 3, |world| {
        world.spec.replicas = 1;
        world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    }),
    scenario_with_events(
        "3 to 5 and back on the way",
        3,
        |world| world.spec.replicas = 5,
        &[(When::Once(has_learner_on_a_volume), |world| {
            world.spec.replicas = 3;
        })],
    ),
    scenario_with_events(
        "a member fails while another joins",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner), |world| hit(world, 1, World::lose_volume))],
    ),
    scenario_with_events(
        "a learner loses its volume",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner_on_a_volume), |world| hit_learner(world, World::lose_volume))],
    ),
    scenario_with_events(
        "a learner is cut off",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner_on_a_volume), |world| hit_learner(world, World::cut_off))],
    ),
    scenario_with_events(
        "a learner takes long",
        3,
        slow_learner,
        &[(When::Late, |world| world.slow.clear())],
    ),
    scenario_with_events(
        "a scale-out with a slow learner is reverted",
        3,
        slow_learner,
        &[(When::Soon, |world| world.spec.replicas = 3)],
    ),
    scenario_with_events(
        "a slow learner is replaced",
        3,
        slow_learner,
        &[(When::Soon, |world| {
            world.slow.clear();
            hit_learner(world, |world, learner| world.member_to_replace = Some(learner.ordinal()));
        })],
    ),
    // --- rolling updates ---
    scenario("new settings", 3, |world| world.spec.timing.election_timeout_ms = 2_000),
    scenario("new settings for two", 2, |world| world.spec.timing.election_timeout_ms = 2_000),
    scenario("new settings for one", 1, |world| world.spec.timing.election_timeout_ms = 2_000),
    scenario("timing suits the network", 3, |world| {
        world.spec.timing.mode = TimingMode::Auto;
        (world.round_trip, world.connection_age) = (Duration::from_millis(400), None);
        world.wait(600);
    }),
    scenario_with_events(
        "new settings while a member is unreachable",
        3,
        |world| {
            hit(world, 2, World::cut_off);
            world.spec.timing.election_timeout_ms = 2_000;
        },
        &[(When::Soon, |world| hit(world, 2, come_back))],
    ),
    scenario_with_events(
        "a bad image halts an update and is corrected",
        3,
        |world| bad_image(world, 3),
        &[(When::Late, |world| {
            world.spec.image = None;
        })],
    ),
    scenario_with_events(
        "a bad image takes the only member and is corrected",
        1,
        |world| bad_image(world, 1),
        &[(When::Late, |world| world.spec.image = Some("kvorum:good".to_owned()))],
    ),
    scenario_with_events(
        "an image that hangs takes the majority and is corrected",
        2,
        |world| {
            bad_image(world, 2);
            world.hangs = true;
        },
        &[(When::Soon, |world| world.spec.image = Some("kvorum:good".to_owned()))],
    ),
    scenario_with_events(
        "a rollback to the previous release is reverted",
        3,
        |world| image(world, "kvorum:second", 7),
        &[
            (When::Soon, |world| image(world, "kvorum:first", 6)),
            (When::Soon, |world| image(world, "kvorum:second", 7)),
        ],
    ),
    scenario_with_events(
        "a rollback at feature level 4 halts and is reverted",
        3,
        |world| image(world, "kvorum:second", 7),
        &[
            (When::Soon, |world| world.feature_level = FeatureLevel(4)),
            (When::Soon, |world| image(world, "kvorum:first", 4)),
            (When::Soon, |world| {
                assert_eq!((world.status.phase, world.serving_voters()), (Some(Phase::Halted), 2));
                image(world, "kvorum:second", 7);
            }),
        ],
    ),
    scenario_with_events(
        "a release too far ahead halts an update and is reverted",
        3,
        |world| image(world, "kvorum:far", 9),
        &[(When::Soon, |world| world.spec.image = None)],
    ),
    scenario_with_events(
        "an image too old for the volumes is reverted",
        3,
        |world| image(world, "kvorum:later", 7),
        &[(When::Soon, too_old_an_image), (When::Soon, |world| image(world, "kvorum:later", 7))],
    ),
    scenario_with_events(
        "an image too old for the only volume is reverted",
        1,
        |world| image(world, "kvorum:later", 7),
        &[(When::Soon, too_old_an_image), (When::Soon, |world| image(world, "kvorum:later", 7))],
    ),
    scenario_with_events(
        "paused in the middle of an update",
        3,
        |world| world.spec.timing.election_timeout_ms = 2_000,
        &[
            (When::Once(|world| world.serving_voters() < 3), |world| world.spec.paused = true),
            (When::Late, |world| world.spec.paused = false),
        ],
    ),
    // --- member failures ---
    scenario("the user replaces a member", 3, |world| world.member_to_replace = Some(0)),
    scenario_with_events(
        "a member fails while another is replaced",
        3,
        |world| world.member_to_replace = Some(1),
        &[(When::Once(|world| world.voters() == 4), |world| hit(world, 2, World::lose_volume))],
    ),
    scenario("the only Pod terminates", 1, |world| hit(world, 0, World::kill)),
    scenario("a Pod is gone", 3, |world| hit(world, 1, World::lose_pod)),
    scenario("two Pods are gone", 3, |world| hit_all(world, &[0, 2], World::lose_pod)),
    scenario("all Pods terminate", 3, |world| hit_all(world, &[0, 1, 2], World::kill)),
    scenario("a volume is lost", 3, |world| hit(world, 1, World::lose_volume)),
    scenario("the leader's volume is lost", 3, |world| {
        world.leader = Some(world.list[1].id);
        hit(world, 1, World::lose_volume);
    }),
    scenario("a volume is wiped", 3, |world| hit(world, 1, World::wipe)),
    scenario("a volume has another member's data", 3, |world| {
        let other = world.name(2);
        hit(world, 1, |world, name| world.copy_volume(name, &other));
    }),
    scenario("a PVC loses its PersistentVolume", 3, |world| hit(world, 1, lose_volume)),
    scenario("a volume is deleted while its member runs, and new settings come", 3, |world| {
        hit(world, 1, |world, name| set_volume(world, name, VolumeState::Terminating));
        world.spec.timing.election_timeout_ms = 2_000;
    }),
    scenario("a volume cannot be read", 3, |world| hit(world, 2, corrupt)),
    scenario_with_events(
        "the volume of a replaced member has been kept for long enough",
        3,
        |world| hit(world, 2, corrupt),
        &[(When::Late, |world| world.wait(200 * 3_600))],
    ),
    scenario_with_events(
        "the leader finds that a member's data differ",
        3,
        |world| {
            set_comparison(world, Agreement::Differ);
            hit(world, 1, corrupt);
        },
        &[(When::Once(|world| !world.votes(&world.name(1))), |world| {
            set_comparison(world, Agreement::Agree)
        })],
    ),
    scenario_with_events(
        "only the user can decide whose data is right",
        3,
        |world| {
            set_comparison(world, Agreement::NoMajority);
            world.spec.replicas = 4;
        },
        &[
            (When::Late, |world| world.member_to_replace = Some(1)),
            (When::Once(|world| !world.votes(&world.name(1))), |world| {
                set_comparison(world, Agreement::Agree)
            }),
        ],
    ),
    scenario_with_events(
        "one volume is lost after the other",
        3,
        |world| hit(world, 1, World::lose_volume),
        &[(When::Late, |world| hit(world, 0, World::lose_volume))],
    ),
    scenario_with_events(
        "a second replacement waits for the hourly budget",
        3,
        |world| {
            world.spec.replacement.max_per_hour = 1;
            hit(world, 1, World::lose_volume);
        },
        &[(When::Once(is_one_replaced), |world| hit(world, 0, World::lose_volume))],
    ),
    scenario("a member is cut off", 3, |world| hit(world, 2, World::cut_off)),
    scenario_with_events(
        "a member is cut off and comes back in time",
        3,
        |world| hit(world, 2, World::cut_off),
        &[(When::Soon, |world| hit(world, 2, come_back))],
    ),
    scenario_with_events(
        "a member comes back after it was replaced",
        3,
        |world| hit(world, 2, isolate),
        &[(When::Once(|world| !world.votes(&world.name(2))), |world| hit(world, 2, come_back))],
    ),
    scenario("a member is removed by hand", 3, remove_member_by_hand),
    scenario_with_events(
        "a member is added by hand and removed again",
        3,
        |world| {
            add_unmanaged_member(world);
            world.spec.replicas = 4;
        },
        &[(When::Late, remove_unmanaged_member)],
    ),
    scenario_with_events(
        "a Pod is gone while the operator is paused",
        3,
        |world| {
            world.spec.paused = true;
            hit(world, 1, World::lose_pod);
        },
        &[(When::Late, |world| world.spec.paused = false)],
    ),
    // --- node failures ---
    scenario("a node is drained", 3, |world| {
        world.spec.replacement.on_drain = OnDrain::Migrate;
        hit(world, 1, World::drain);
    }),
    scenario("a node is drained and used again", 3, |world| hit(world, 1, World::drain)),
    scenario("a drain has not evicted the Pod yet", 3, |world| {
        world.spec.replacement.on_drain = OnDrain::Migrate;
        hit(world, 1, |world, name| world.set_node(name, Node::Draining));
    }),
    scenario("a node is gone", 3, |world| hit(world, 2, World::lose_node)),
    scenario("a zone is gone", 5, |world| hit_all(world, &[1, 3], World::lose_node)),
    scenario_with_events(
        "a zone is cut off, replaced, and there again",
        5,
        |world| hit_all(world, &[1, 3], isolate),
        &[(When::Once(|world| !world.votes(&world.name(1)) && !world.votes(&world.name(3))), |world| {
            hit_all(world, &[1, 3], come_back)
        })],
    ),
    // --- quorum loss ---
    scenario("one of two volumes is lost", 2, |world| hit(world, 1, World::lose_volume)),
    scenario("two of four volumes are lost", 4, |world| hit_all(world, &[0, 2], World::lose_volume)),
    scenario("two of three volumes are lost", 3, |world| hit_all(world, &[0, 2], World::lose_volume)),
    scenario("one of two volumes is lost, and the user confirms", 2, |world| {
        world.spec.recovery.policy = RecoveryPolicy::Confirm;
        hit(world, 1, World::lose_volume);
    }),
    scenario("two of three volumes are lost, and the user recovers by hand", 3, |world| {
        world.spec.recovery.policy = RecoveryPolicy::Manual;
        hit_all(world, &[0, 2], World::lose_volume);
    }),
    scenario("a volume is lost and another member cut off", 3, |world| {
        hit(world, 0, World::lose_volume);
        hit(world, 2, isolate);
    }),
    scenario("a volume is lost and another cannot be read", 3, |world| {
        hit(world, 0, World::lose_volume);
        hit(world, 2, corrupt);
    }),
    scenario("two of three volumes are lost, and the third is partly readable", 3, |world| {
        hit_all(world, &[0, 2], World::lose_volume);
        hit(world, 1, damage);
    }),
    scenario("the only volume is partly readable", 1, |world| hit(world, 0, damage)),
    scenario("three of five volumes are lost while clients write", 5, |world| {
        world.start_writes();
        let behind = world.name(1);
        world.write(Some(&behind));
        hit_all(world, &[0, 2, 4], World::lose_volume);
    }),
    scenario_with_events(
        "a majority returns while survivors are inspected",
        3,
        |world| hit_all(world, &[0, 2], World::lose_node),
        &[(When::Once(|world| world.pods.values().any(|pod| pod.holds)), |world| world.nodes.clear())],
    ),
    scenario_with_events(
        "an old majority returns after the recovery",
        3,
        |world| {
            hit_all(world, &[0, 2], World::cut_off);
            hit_all(world, &[0, 2], World::lose_pod);
            world.spec.recovery.treat_as_lost = vec!["db-0".to_owned(), "db-2".to_owned()];
        },
        &[(When::Late, |world| {
            world.spec.recovery.treat_as_lost.clear();
            hit_all(world, &[0, 2], come_back);
        })],
    ),
    scenario_with_events(
        "the source is killed during the recovery",
        3,
        |world| hit_all(world, &[0, 2], World::lose_volume),
        &[(When::Once(has_recovery_begun), |world| hit(world, 1, World::kill))],
    ),
    scenario_with_events(
        "a second majority is lost after the first",
        2,
        |world| hit(world, 1, World::lose_volume),
        &[(When::Late, |world| hit(world, 0, World::lose_volume))],
    ),
    scenario("all volumes are lost", 3, |world| hit_all(world, &[0, 1, 2], World::lose_volume)),
    scenario("the only volume is wiped", 1, |world| hit(world, 0, World::wipe)),
    // --- hibernation ---
    scenario("the cluster hibernates", 3, |world| world.spec.hibernate = true),
    scenario_with_events(
        "the cluster hibernates, and resumes larger",
        1,
        |world| world.spec.hibernate = true,
        &[(When::Late, |world| {
            (world.spec.hibernate, world.spec.replicas) = (false, 3);
        })],
    ),
    scenario_with_events(
        "the cluster hibernates during a scale-out",
        3,
        |world| world.spec.replicas = 5,
        &[
            (When::Once(has_learner_on_a_volume), |world| world.spec.hibernate = true),
            (When::Late, |world| world.spec.hibernate = false),
        ],
    ),
    // --- deletion ---
    scenario("the cluster is deleted with its volumes", 3, |world| {
        world.spec.storage.retention.on_delete = RetentionPolicy::Delete;
        world.deleting = true;
    }),
    scenario_with_events(
        "the cluster is deleted, and recreated on its volumes",
        3,
        |world| world.deleting = true,
        &[(When::Late, |world| {
            (world.deleting, world.status) = (false, Default::default());
            world.uid = "uid-2".to_owned();
        })],
    ),
];

fn hit(world: &mut World, ordinal: u32, fault: impl Fn(&mut World, &MemberName)) {
    let name = world.name(ordinal);
    fault(world, &name);
}

fn hit_all(world: &mut World, ordinals: &[u32], fault: fn(&mut World, &MemberName)) {
    ordinals.iter().for_each(|ordinal| hit(world, *ordinal, fault));
}

fn hit_learner(world: &mut World, fault: fn(&mut World, &MemberName)) {
    let learner = world.list.iter().find(|listed| listed.learner);
    let learner = learner.and_then(|listed| MemberName::parse("db", &listed.name));
    learner.into_iter().for_each(|learner| fault(world, &learner));
}

fn has_learner(world: &World) -> bool {
    world.list.iter().any(|listed| listed.learner)
}

fn has_learner_on_a_volume(world: &World) -> bool {
    world.list.iter().any(|listed| listed.learner && listed.started())
}

/// Returns whether all three initial members run, but have not bootstrapped the cluster yet.
fn are_bootstrapping(world: &World) -> bool {
    let running = world.pods.values().filter(|pod| pod.state == PodState::Running).count();
    running == 3 && world.list.is_empty()
}

fn is_one_replaced(world: &World) -> bool {
    world.status.replaced.len() == 1 && world.voters() == 3 && world.serving_voters() == 3
}

fn has_recovery_begun(world: &World) -> bool {
    let plan = world.status.recovery.as_ref().and_then(|recovery| recovery.plan.as_ref());
    plan.is_some_and(|plan| plan.begun.is_some())
}

fn bootstrap_with(world: &mut World, replicas: i32, bootstrap: Value) {
    world.spec.replicas = replicas;
    world.spec.bootstrap = crate::fixtures::bootstrap(bootstrap);
}

/// Sets an image that cannot be pulled.
fn bad_image(world: &mut World, replicas: i32) {
    (world.spec.replicas, world.spec.image) = (replicas, Some("kvorum:typo".to_owned()));
    world.broken = Some(Settings::of(&world.spec));
}

fn image(world: &mut World, image: &str, minor: u32) {
    world.spec.image = Some(image.to_owned());
    world.releases.push((Settings::of(&world.spec), Release { major: 0, minor }));
}

/// Rolls back to 0.6, although the data now needs 0.7.
fn too_old_an_image(world: &mut World) {
    world.needs = Release { major: 0, minor: 7 };
    image(world, "kvorum:older", 6);
}

/// Scales out with a learner that never catches up.
fn slow_learner(world: &mut World) {
    world.spec.replicas = 4;
    world.slow = (3..9).map(|ordinal| world.name(ordinal)).collect();
}

fn set_comparison(world: &mut World, agreement: Agreement) {
    world.compared = Some(Compared { agreement, detail: "at revision 17".to_owned() });
}

fn corrupt(world: &mut World, name: &MemberName) {
    world.unfit.insert(name.clone());
}

/// Corrupts the member's data, but leaves a prefix of its log readable.
fn damage(world: &mut World, name: &MemberName) {
    world.readable.insert(name.clone(), 30_000);
    corrupt(world, name);
}

fn come_back(world: &mut World, name: &MemberName) {
    world.come_back(name);
}

/// Cuts the member off, and keeps its Pod from terminating.
fn isolate(world: &mut World, name: &MemberName) {
    world.stuck.insert(name.clone());
    world.cut_off(name);
}

fn set_volume(world: &mut World, name: &MemberName, state: VolumeState) {
    world.volumes.get_mut(name).into_iter().for_each(|volume| volume.state = state);
}

fn lose_volume(world: &mut World, name: &MemberName) {
    set_volume(world, name, VolumeState::Lost);
    world.lose_pod(name);
}
