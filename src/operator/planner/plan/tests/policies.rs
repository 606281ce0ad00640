//! A mutating admission policy rewrites what the operator writes. `sweep.rs` runs every scenario under such a policy.

use super::model::{Kind, World};
use crate::report::Report;

/// Reconciles once a second for five minutes, and returns the notes of the Warnings about blocked changes.
fn run(world: &mut World) -> Vec<String> {
    let mut notes = Vec::new();
    for _ in 0..300 {
        let before = world.status.clone();
        let _ = world.reconcile(1.0, true);
        world.advance_all();
        let warnings = Report { status: (*world.status).clone(), event: None }.warnings(&before);
        notes.extend(warnings.into_iter().filter(|event| event.reason == "ChangeBlocked"));
    }
    notes.into_iter().map(|event| event.note).collect()
}

#[test]
fn a_rewritten_object_causes_one_warning_and_holds_up_no_repair_or_scaling() {
    for kind in Kind::OWNED {
        let mut world = World::settled(3);
        world.rewrite(&[kind]);
        world.lose_pod(&world.name(1));
        let warnings = run(&mut world);
        let expected = format!("cannot apply {kind:?}: an admission policy rewrites spec.field; exempt ");
        assert!(matches!(&warnings[..], [note] if note.starts_with(&expected)), "{warnings:?}");
        world.assert_at_rest();

        world.rewrite(&[kind]).restart_operator();
        world.spec.replicas = 5;
        assert_eq!(run(&mut world), [""; 0], "{kind:?}");
        world.assert_at_rest();

        world.rewrite(&[]).touch_objects();
        world.settle();
        assert_eq!(world.status.pending_changes, [], "{kind:?}");
    }
}

#[test]
fn a_new_cluster_starts_only_with_its_own_ingress_rules() {
    let mut world = World::new(3);
    world.rewrite(&[Kind::IngressRules]);
    assert_eq!(run(&mut world).len(), 1);
    assert!(world.pods.is_empty());
    assert_eq!(world.rewrite(&[]).count, 20, "one attempt in 15 seconds");
    run(&mut world);
    world.assert_at_rest();
}

#[test]
fn no_member_gets_a_grant_that_its_volume_does_not_record() {
    let mut world = World::new(3);
    world.rewrite(&[Kind::VolumeRecord]);
    run(&mut world);
    assert!(world.list.is_empty());
    world.rewrite(&[]);
    run(&mut world);
    world.assert_at_rest();
}

#[test]
fn a_rewritten_role_label_holds_up_a_removal_but_no_restart() {
    let mut world = World::settled(5);
    world.rewrite(&[Kind::RoleLabel]);
    world.spec.replicas = 3;
    run(&mut world);
    world.lose_pod(&world.name(0));
    run(&mut world);
    assert_eq!(world.serving_voters(), 5);
    world.rewrite(&[]);
    run(&mut world);
    world.assert_at_rest();
}
