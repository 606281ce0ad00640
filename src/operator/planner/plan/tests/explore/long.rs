//! Explorations that are too large for CI. `make test-long PART=explore-NAME` runs one part.

use kvorum_api::RecoveryPolicy::{Automatic, Confirm, Manual};

use super::*;

const FULL: Budget = Budget { faults: 2, edits: 1, races: 1 };

/// Declares a module with one ignored test per case. Add a new part to `EXPLORE_PARTS` in make/parts.mk.
macro_rules! part {
    ($part:ident { $($name:ident: $case:expr;)+ }) => {
        mod $part {
            use super::*;
            $(
                #[test]
                #[ignore = "run by make test-long"]
                fn $name() {
                    $case;
                }
            )+
        }
    };
}

/// Declares one search that takes about an hour, as one piece for each [`FaultClass`]. See [`Bounds::last_fault`].
/// Add a new one to `SPLIT_EXPLORATIONS` in make/parts.mk.
macro_rules! split_part {
    ($part:ident, $worlds:expr, $scope:expr, $max:expr) => {
        mod $part {
            use super::*;

            fn explore_piece(class: FaultClass) {
                explore_by(Paths::First, $worlds, Bounds { scope: $scope, max: $max, last_fault: Some(class) });
            }

            part!(pod { last_fault: explore_piece(FaultClass::Pod); });
            part!(volume { last_fault: explore_piece(FaultClass::Volume); });
            part!(node { last_fault: explore_piece(FaultClass::Node); });
            part!(network { last_fault: explore_piece(FaultClass::Network); });
        }
    };
}

fn explore_coarse_quorum_loss(replicas: i32, policy: RecoveryPolicy, budget: Budget) {
    explore_from(coarse(under_writes(replicas, policy)), Scope::QuorumLoss, budget);
}

part!(small {
    one_member: explore(1, Scope::Members, FULL);
    // A step that was considered lost takes effect, and a later reconcile acts on a stale observation.
    one_member_with_two_races: explore(1, Scope::Members, Budget { races: 2, ..FULL });
    two_members: explore(2, Scope::Members, FULL);
    three_members_with_two_faults: explore(3, Scope::Members, TWO_FAULTS);
    three_members_with_an_edit: explore(3, Scope::Members, FAULT_EDIT);
    state_keys_of_one_member: check_state_keys(World::new(1), Scope::Members, FAULT_EDIT_RACE);
    state_keys_of_one_watched_member: check_state_keys(watched(World::new(1)), Scope::Members, FULL);
    state_keys_in_quorum_loss: check_state_keys(under_writes(2, Automatic), Scope::QuorumLoss, FAULT_RACE);
});

part!(loss_accepted {
    one_member: losses::every_order(1, Some(kvorum_api::StorageMedium::EmptyDir), 2);
    two_members: losses::every_order(2, Some(kvorum_api::StorageMedium::EmptyDir), 2);
    four_members: losses::every_order(4, Some(kvorum_api::StorageMedium::EmptyDir), 1);
    many_faults: losses::random_runs(400..10_000);
});

split_part!(three, [World::new(3)], Scope::Members, FULL);

part!(five {
    with_an_edit: explore(5, Scope::Members, FAULT_EDIT_RACE);
    with_two_faults: explore(5, Scope::Members, TWO_FAULTS_RACE);
});

// Both worlds are in one search, because a new cluster reaches many of the states of a running one.
split_part!(five_full, [settled(5), World::new(5)].map(coarse), Scope::Members, FULL);

part!(nodes {
    no_spare_volume: explore_from(site::without_a_spare_volume(), Scope::Site, FAULT_EDIT);
    no_spare_node: explore_from(site::with_a_waiting_successor(), Scope::Site, FAULT_EDIT);
    wait_with_an_edit: explore_nodes(OnDrain::Wait, FAULT_EDIT);
    wait_with_full_budget: explore_nodes(OnDrain::Wait, FULL);
    migrate_with_an_edit: explore_nodes(OnDrain::Migrate, FAULT_EDIT);
    migrate_with_an_edit_and_a_race: explore_nodes(OnDrain::Migrate, FAULT_EDIT_RACE);
});

part!(loss_small {
    two_members_automatic: explore_coarse_quorum_loss(2, Automatic, TWO_FAULTS);
    two_members_confirm: explore_coarse_quorum_loss(2, Confirm, TWO_FAULTS);
    two_members_manual: explore_coarse_quorum_loss(2, Manual, TWO_FAULTS);
    three_members_one_fault_automatic: explore_quorum_loss(3, Automatic, FAULT);
    three_members_one_fault_confirm: explore_quorum_loss(3, Confirm, FAULT);
    three_members_one_fault_manual: explore_quorum_loss(3, Manual, FAULT);
    three_members_two_faults_manual: explore_coarse_quorum_loss(3, Manual, TWO_FAULTS);
});

split_part!(loss_automatic, [coarse(under_writes(3, Automatic))], Scope::QuorumLoss, TWO_FAULTS);

split_part!(loss_confirm, [coarse(under_writes(3, Confirm))], Scope::QuorumLoss, TWO_FAULTS);

part!(loss_five {
    one_fault: explore_coarse_quorum_loss(5, Automatic, FAULT);
});
