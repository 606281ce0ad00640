//! What may happen to a cluster, in the order of its life: it is born, changes its size, its settings and its nodes,
//! loses members, loses its majority, sleeps, and is deleted.

use std::time::Duration;

use kvorum_api::{OnDrain, Phase, RecoveryPolicy, RetentionPolicy, TimingMode};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::Release;
use serde_json::{Value, json};

use crate::names::MemberName;
use crate::observed::{Agreement, Compared, Node, PodState, TokenState, VolumeState};
use crate::plan::tests::by_hand::{a_member_leaves, a_stranger_joins, a_stranger_leaves};
use crate::plan::tests::model::World;
use crate::settings::Settings;

type Happens = fn(&mut World);

/// When something happens.
#[derive(Clone, Copy)]
pub(super) enum When {
    /// As soon as this is so.
    Once(fn(&World) -> bool),
    /// A minute after nothing goes on any more.
    Soon,
    /// When time and people have done all that they can.
    Late,
}

impl When {
    pub(super) fn is_at_once(&self) -> bool {
        matches!(self, When::Once(_))
    }
}

pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// Of a cluster that is at rest; 0 for one that is yet to be born.
    pub(super) members: i32,
    pub(super) begin: Happens,
    /// What else happens, one after the other.
    pub(super) then: &'static [(When, Happens)],
}

const fn once(name: &'static str, members: i32, begin: Happens) -> Scenario {
    story(name, members, begin, &[])
}

const fn story(
    name: &'static str,
    members: i32,
    begin: Happens,
    then: &'static [(When, Happens)],
) -> Scenario {
    Scenario { name, members, begin, then }
}

pub(super) const SCENARIOS: &[Scenario] = &[
    // --- it is born ---
    once("one is born", 0, |world| world.spec.replicas = 1),
    once("three are born", 0, |world| world.spec.replicas = 3),
    once("five are born", 0, |world| world.spec.replicas = 5),
    once("three are born on one machine", 0, |world| {
        world.spec.replicas = 3;
        world.on_one_machine = true;
    }),
    once("three by a discovery service of ours", 0, |world| {
        born_by(world, 3, json!({ "discovery": { "service": {} } }))
    }),
    once("three by a discovery service of others", 0, |world| {
        born_by(world, 3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
        world.token = Some(TokenState::Size(3));
    }),
    once("three by SRV records", 0, |world| born_by(world, 3, json!({ "srv": { "own": {} } }))),
    story(
        "a token for too many is corrected",
        0,
        |world| {
            born_by(world, 3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
            world.token = Some(TokenState::Size(5));
        },
        &[(When::Soon, |world| world.token = Some(TokenState::Size(3)))],
    ),
    story(
        "SRV records come one by one",
        0,
        |world| {
            born_by(world, 3, json!({ "srv": { "own": {} } }));
            let said = "SRV records of db-members.prod.svc list 2 members (a,b), 3 would be right, and that did not change";
            world.refused.insert(world.name(2), (ReasonCode::RecordsIncomplete, said.to_owned()));
        },
        &[(When::Once(|world| world.status.phase == Some(Phase::Refused)), |world| world.refused.clear())],
    ),
    story(
        "a discovery service ends too early",
        0,
        |world| born_by(world, 3, json!({ "discovery": { "service": {} } })),
        &[(When::Once(are_bootstrapping), |world| {
            let over = PodState::Terminated { detail: "exit code 137".to_owned() };
            world.service.iter_mut().for_each(|service| service.state = over.clone());
        })],
    ),
    story(
        "a founder that has registered loses its disk",
        0,
        |world| born_by(world, 3, json!({ "discovery": { "service": {} } })),
        &[(When::Once(|world| world.registered.values().any(|all| all.len() == 3)), |world| {
            hit(world, 0, World::wipe);
        })],
    ),
    story(
        "a founder's disk is emptied",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(are_bootstrapping), |world| hit(world, 1, World::wipe))],
    ),
    story(
        "a founder's node is gone",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(are_bootstrapping), |world| hit(world, 0, World::lose_node))],
    ),
    story(
        "a bad image is corrected before there is a cluster",
        0,
        |world| bad_image(world, 3),
        &[(When::Soon, |world| world.spec.image = None)],
    ),
    story(
        "another size is wanted while three are born",
        0,
        |world| world.spec.replicas = 3,
        &[(When::Once(|world| !world.volumes.is_empty()), |world| world.spec.replicas = 1)],
    ),
    // --- its size ---
    once("1 to 3", 1, |world| world.spec.replicas = 3),
    once("3 to 5", 3, |world| world.spec.replicas = 5),
    once("5 to 3", 5, |world| {
        world.leader = Some(world.list[4].id);
        world.spec.replicas = 3;
    }),
    once("3 to 1, disks deleted", 3, |world| {
        world.spec.replicas = 1;
        world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    }),
    story(
        "3 to 5 and back on the way",
        3,
        |world| world.spec.replicas = 5,
        &[(When::Once(has_learner_on_a_volume), |world| {
            world.spec.replicas = 3;
        })],
    ),
    story(
        "a member fails while another comes",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner), |world| hit(world, 1, World::lose_volume))],
    ),
    story(
        "a learner loses its disk",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner_on_a_volume), |world| hit_learner(world, World::lose_volume))],
    ),
    story(
        "a learner is cut off",
        3,
        |world| world.spec.replicas = 4,
        &[(When::Once(has_learner_on_a_volume), |world| hit_learner(world, World::cut_off))],
    ),
    story("a learner takes long", 3, slow_learner, &[(When::Late, |world| world.slow.clear())]),
    story(
        "a learner that does not catch up is called off",
        3,
        slow_learner,
        &[(When::Soon, |world| world.spec.replicas = 3)],
    ),
    story(
        "a learner that does not catch up is moved",
        3,
        slow_learner,
        &[(When::Soon, |world| {
            world.slow.clear();
            hit_learner(world, |world, learner| world.member_to_replace = Some(learner.ordinal()));
        })],
    ),
    // --- its settings ---
    once("new settings", 3, |world| world.spec.timing.election_timeout_ms = 2_000),
    once("new settings for two", 2, |world| world.spec.timing.election_timeout_ms = 2_000),
    once("new settings for one", 1, |world| world.spec.timing.election_timeout_ms = 2_000),
    once("timing suits the network", 3, |world| {
        world.spec.timing.mode = TimingMode::Auto;
        (world.round_trip, world.together_for) = (Duration::from_millis(400), None);
        world.wait(600);
    }),
    story(
        "new settings while a member is away",
        3,
        |world| {
            hit(world, 2, World::cut_off);
            world.spec.timing.election_timeout_ms = 2_000;
        },
        &[(When::Soon, |world| hit(world, 2, come_back))],
    ),
    story(
        "a bad image halts a roll and is corrected",
        3,
        |world| bad_image(world, 3),
        &[(When::Late, |world| {
            world.spec.image = None;
        })],
    ),
    story(
        "a bad image takes the only member and is corrected",
        1,
        |world| bad_image(world, 1),
        &[(When::Late, |world| world.spec.image = Some("kvorum:good".to_owned()))],
    ),
    story(
        "an image that hangs takes the majority and is corrected",
        2,
        |world| {
            bad_image(world, 2);
            world.hangs = true;
        },
        &[(When::Soon, |world| world.spec.image = Some("kvorum:good".to_owned()))],
    ),
    story(
        "a rollback to the previous release is reverted",
        3,
        |world| image(world, "kvorum:second", 7),
        &[
            (When::Soon, |world| image(world, "kvorum:first", 6)),
            (When::Soon, |world| image(world, "kvorum:second", 7)),
        ],
    ),
    story(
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
    story(
        "a release too far ahead halts a roll and is taken back",
        3,
        |world| image(world, "kvorum:far", 9),
        &[(When::Soon, |world| world.spec.image = None)],
    ),
    story(
        "an image too old for the disks is taken back",
        3,
        |world| image(world, "kvorum:later", 7),
        &[(When::Soon, too_old_an_image), (When::Soon, |world| image(world, "kvorum:later", 7))],
    ),
    story(
        "an image too old for the only disk is taken back",
        1,
        |world| image(world, "kvorum:later", 7),
        &[(When::Soon, too_old_an_image), (When::Soon, |world| image(world, "kvorum:later", 7))],
    ),
    story(
        "paused in the middle of a roll",
        3,
        |world| world.spec.timing.election_timeout_ms = 2_000,
        &[
            (When::Once(|world| world.serving_voters() < 3), |world| world.spec.paused = true),
            (When::Late, |world| world.spec.paused = false),
        ],
    ),
    // --- its members ---
    once("one is asked to move", 3, |world| world.member_to_replace = Some(0)),
    story(
        "a member fails while another moves",
        3,
        |world| world.member_to_replace = Some(1),
        &[(When::Once(|world| world.voters() == 4), |world| hit(world, 2, World::lose_volume))],
    ),
    once("the only process is over", 1, |world| hit(world, 0, World::kill)),
    once("a process is gone", 3, |world| hit(world, 1, World::lose_pod)),
    once("two processes are gone", 3, |world| hit_all(world, &[0, 2], World::lose_pod)),
    once("all processes are over", 3, |world| hit_all(world, &[0, 1, 2], World::kill)),
    once("a disk is lost", 3, |world| hit(world, 1, World::lose_volume)),
    once("the leader's disk is lost", 3, |world| {
        world.leader = Some(world.list[1].id);
        hit(world, 1, World::lose_volume);
    }),
    once("a disk is emptied", 3, |world| hit(world, 1, World::wipe)),
    once("a disk is that of another member", 3, |world| {
        let other = world.name(2);
        hit(world, 1, |world, name| world.mistake_volume(name, &other));
    }),
    once("a volume is gone", 3, |world| hit(world, 1, lose_volume)),
    once("a disk is deleted while its member runs, and new settings come", 3, |world| {
        hit(world, 1, |world, name| set_volume(world, name, VolumeState::Terminating));
        world.spec.timing.election_timeout_ms = 2_000;
    }),
    once("a disk cannot be read", 3, |world| hit(world, 2, corrupt)),
    story(
        "the disk of a replaced member has been kept for long enough",
        3,
        |world| hit(world, 2, corrupt),
        &[(When::Late, |world| world.wait(200 * 3_600))],
    ),
    story(
        "the leader finds that a member's data differ",
        3,
        |world| {
            found(world, Agreement::Differ);
            hit(world, 1, corrupt);
        },
        &[(When::Once(|world| !world.votes(&world.name(1))), |world| found(world, Agreement::Agree))],
    ),
    story(
        "nobody can tell whose data are right but a person",
        3,
        |world| {
            found(world, Agreement::NoMajority);
            world.spec.replicas = 4;
        },
        &[
            (When::Late, |world| world.member_to_replace = Some(1)),
            (When::Once(|world| !world.votes(&world.name(1))), |world| found(world, Agreement::Agree)),
        ],
    ),
    story(
        "one disk is lost after the other",
        3,
        |world| hit(world, 1, World::lose_volume),
        &[(When::Late, |world| hit(world, 0, World::lose_volume))],
    ),
    story(
        "a second one has to wait for its hour",
        3,
        |world| {
            world.spec.replacement.max_per_hour = 1;
            hit(world, 1, World::lose_volume);
        },
        &[(When::Once(is_one_replaced), |world| hit(world, 0, World::lose_volume))],
    ),
    once("a member is cut off", 3, |world| hit(world, 2, World::cut_off)),
    story(
        "a member is cut off and comes back in time",
        3,
        |world| hit(world, 2, World::cut_off),
        &[(When::Soon, |world| hit(world, 2, come_back))],
    ),
    story(
        "a member comes back after it was replaced",
        3,
        |world| hit(world, 2, isolate),
        &[(When::Once(|world| !world.votes(&world.name(2))), |world| hit(world, 2, come_back))],
    ),
    once("a member is removed by hand", 3, a_member_leaves),
    story(
        "a member is added by hand and removed again",
        3,
        |world| {
            a_stranger_joins(world);
            world.spec.replicas = 4;
        },
        &[(When::Late, a_stranger_leaves)],
    ),
    story(
        "a process is gone while the operator is paused",
        3,
        |world| {
            world.spec.paused = true;
            hit(world, 1, World::lose_pod);
        },
        &[(When::Late, |world| world.spec.paused = false)],
    ),
    // --- its nodes ---
    once("a node is drained", 3, |world| {
        world.spec.replacement.on_drain = OnDrain::Migrate;
        hit(world, 1, World::drain);
    }),
    once("a node is drained and used again", 3, |world| hit(world, 1, World::drain)),
    once("a node is emptied", 3, |world| {
        world.spec.replacement.on_drain = OnDrain::Migrate;
        hit(world, 1, |world, name| world.set_node(name, Node::Draining));
    }),
    once("a node is gone", 3, |world| hit(world, 2, World::lose_node)),
    once("a zone is gone", 5, |world| hit_all(world, &[1, 3], World::lose_node)),
    story(
        "a zone is cut off, replaced, and there again",
        5,
        |world| hit_all(world, &[1, 3], isolate),
        &[(When::Once(|world| !world.votes(&world.name(1)) && !world.votes(&world.name(3))), |world| {
            hit_all(world, &[1, 3], come_back)
        })],
    ),
    // --- its majority ---
    once("one of two disks is lost", 2, |world| hit(world, 1, World::lose_volume)),
    once("two of four disks are lost", 4, |world| hit_all(world, &[0, 2], World::lose_volume)),
    once("two of three disks are lost", 3, |world| hit_all(world, &[0, 2], World::lose_volume)),
    once("one of two disks is lost, and people decide", 2, |world| {
        world.spec.recovery.policy = RecoveryPolicy::Confirm;
        hit(world, 1, World::lose_volume);
    }),
    once("two of three disks are lost, and people do all of it", 3, |world| {
        world.spec.recovery.policy = RecoveryPolicy::Manual;
        hit_all(world, &[0, 2], World::lose_volume);
    }),
    once("a disk is lost and another member cut off", 3, |world| {
        hit(world, 0, World::lose_volume);
        hit(world, 2, isolate);
    }),
    once("a disk is lost and another cannot be read", 3, |world| {
        hit(world, 0, World::lose_volume);
        hit(world, 2, corrupt);
    }),
    once("two of three disks are lost, and of the third a part can be read", 3, |world| {
        hit_all(world, &[0, 2], World::lose_volume);
        hit(world, 1, damage);
    }),
    once("of the only disk a part can be read", 1, |world| hit(world, 0, damage)),
    once("three of five disks are lost while clients write", 5, |world| {
        world.begin_to_write();
        let behind = world.name(1);
        world.write(Some(&behind));
        hit_all(world, &[0, 2, 4], World::lose_volume);
    }),
    story(
        "a majority comes back while it is judged",
        3,
        |world| hit_all(world, &[0, 2], World::lose_node),
        &[(When::Once(|world| world.pods.values().any(|pod| pod.holds)), |world| world.nodes.clear())],
    ),
    story(
        "an old majority comes back when its time is over",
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
    story(
        "who begins anew is killed on the way",
        3,
        |world| hit_all(world, &[0, 2], World::lose_volume),
        &[(When::Once(has_begun_anew), |world| hit(world, 1, World::kill))],
    ),
    story(
        "a second majority is lost after the first",
        2,
        |world| hit(world, 1, World::lose_volume),
        &[(When::Late, |world| hit(world, 0, World::lose_volume))],
    ),
    once("all disks are lost", 3, |world| hit_all(world, &[0, 1, 2], World::lose_volume)),
    once("the only disk is emptied", 1, |world| hit(world, 0, World::wipe)),
    // --- it sleeps ---
    once("it falls asleep", 3, |world| world.spec.hibernate = true),
    story(
        "it sleeps, and wakes larger",
        1,
        |world| world.spec.hibernate = true,
        &[(When::Late, |world| {
            (world.spec.hibernate, world.spec.replicas) = (false, 3);
        })],
    ),
    story(
        "it falls asleep in the middle of a scale",
        3,
        |world| world.spec.replicas = 5,
        &[
            (When::Once(has_learner_on_a_volume), |world| world.spec.hibernate = true),
            (When::Late, |world| world.spec.hibernate = false),
        ],
    ),
    // --- it is deleted ---
    once("it is deleted with its disks", 3, |world| {
        world.spec.storage.retention.on_delete = RetentionPolicy::Delete;
        world.deleting = true;
    }),
    story(
        "it is deleted, and made again over its disks",
        3,
        |world| world.deleting = true,
        &[(When::Late, |world| {
            (world.deleting, world.status) = (false, Default::default());
            world.uid = "uid-2".to_owned();
        })],
    ),
];

fn hit(world: &mut World, ordinal: u32, how: impl Fn(&mut World, &MemberName)) {
    let name = world.name(ordinal);
    how(world, &name);
}

fn hit_all(world: &mut World, ordinals: &[u32], how: fn(&mut World, &MemberName)) {
    ordinals.iter().for_each(|ordinal| hit(world, *ordinal, how));
}

fn hit_learner(world: &mut World, how: fn(&mut World, &MemberName)) {
    let learner = world.list.iter().find(|listed| listed.learner);
    let learner = learner.and_then(|listed| MemberName::parse("db", &listed.name));
    learner.into_iter().for_each(|learner| how(world, &learner));
}

fn has_learner(world: &World) -> bool {
    world.list.iter().any(|listed| listed.learner)
}

fn has_learner_on_a_volume(world: &World) -> bool {
    world.list.iter().any(|listed| listed.learner && listed.started())
}

/// All first members run, and there is no cluster yet.
fn are_bootstrapping(world: &World) -> bool {
    let run = world.pods.values().filter(|pod| pod.state == PodState::Running).count();
    run == 3 && world.list.is_empty()
}

fn is_one_replaced(world: &World) -> bool {
    world.status.replaced.len() == 1 && world.voters() == 3 && world.serving_voters() == 3
}

fn has_begun_anew(world: &World) -> bool {
    let plan = world.status.recovery.as_ref().and_then(|recovery| recovery.plan.as_ref());
    plan.is_some_and(|plan| plan.begun.is_some())
}

fn born_by(world: &mut World, replicas: i32, way: Value) {
    world.spec.replicas = replicas;
    world.spec.bootstrap = crate::fixtures::bootstrap(way);
}

/// It cannot be had.
fn bad_image(world: &mut World, replicas: i32) {
    (world.spec.replicas, world.spec.image) = (replicas, Some("kvorum:typo".to_owned()));
    world.broken = Some(Settings::of(&world.spec));
}

fn image(world: &mut World, image: &str, minor: u32) {
    world.spec.image = Some(image.to_owned());
    world.releases.push((Settings::of(&world.spec), Release { major: 0, minor }));
}

/// Nothing older than 0.7 understands the disks any more.
fn too_old_an_image(world: &mut World) {
    world.needs = Release { major: 0, minor: 7 };
    image(world, "kvorum:older", 6);
}

/// Whoever is added never catches up.
fn slow_learner(world: &mut World) {
    world.spec.replicas = 4;
    world.slow = (3..9).map(|ordinal| world.name(ordinal)).collect();
}

fn found(world: &mut World, agreement: Agreement) {
    world.compared = Some(Compared { agreement, detail: "at revision 17".to_owned() });
}

fn corrupt(world: &mut World, name: &MemberName) {
    world.unfit.insert(name.clone());
}

/// Its log can be read up to some entry.
fn damage(world: &mut World, name: &MemberName) {
    world.readable.insert(name.clone(), 30_000);
    corrupt(world, name);
}

fn come_back(world: &mut World, name: &MemberName) {
    world.come_back(name);
}

/// It is cut off, and nobody can end its process either.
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
