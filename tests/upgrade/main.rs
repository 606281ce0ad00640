//! Upgrades from the real programs of each release, and rollbacks to them: `make test-long PART=upgrade`.

mod backup;
mod operator;
mod server;
mod tenants;

use std::path::PathBuf;

use kvorum_core::feature::FeatureLevel;

/// An earlier release, which `tests/tools/install.sh kvorum-NAME` builds.
#[derive(Clone, Copy)]
struct Old {
    name: &'static str,
    /// The highest level that it supports.
    level: FeatureLevel,
}

const RELEASES: [Old; 5] = [from_0_1::OLD, from_0_2::OLD, from_0_3::OLD, from_0_4::OLD, from_0_5::OLD];

impl Old {
    /// Returns the releases between this one and the current one, oldest first.
    fn later(self) -> impl Iterator<Item = Self> {
        RELEASES.into_iter().skip_while(move |release| release.name != self.name).skip(1)
    }

    fn program(self, program: &str) -> PathBuf {
        kvorum_testkit::tools::tool(&format!("{program}-{}", self.name))
    }
}

/// Defines a module with every test for one release. Some depend on whether the upgrade raises the feature level.
macro_rules! release {
    ($module:ident, $name:literal, raises $level:literal) => {
        release!($module, $name, $level, [
            server::a_rolling_update_loses_no_write_and_ends_rollback,
            server::an_old_member_gets_no_data_from_a_raised_cluster_until_it_is_upgraded,
            tenants::a_tenant_is_refused_until_every_member_enforces_it
        ]);
    };
    ($module:ident, $name:literal, keeps $level:literal) => {
        release!($module, $name, $level, [
            server::a_rolling_update_loses_no_write_and_can_be_rolled_back_after_a_crash,
            server::an_old_member_joins_and_leads_a_new_cluster,
            tenants::both_releases_enforce_the_tenants_that_either_has_set
        ]);
    };
    ($module:ident, $name:literal, $level:literal, [$($file:ident::$test:ident),*]) => {
        release!($module, super::Old { name: $name, level: super::FeatureLevel($level) }, [
            $($file::$test,)*
            server::a_partial_update_can_be_rolled_back,
            server::a_complete_update_with_a_deferred_level_can_be_rolled_back,
            server::snapshots_are_installed_in_both_directions,
            server::old_and_new_members_bootstrap_a_cluster_together,
            operator::old_members_join_and_leave_an_open_cluster,
            operator::the_new_operator_takes_over_upgrades_and_rolls_back
        ]);
    };
    ($module:ident, $old:expr, [$($file:ident::$test:ident),*]) => {
        mod $module {
            pub(super) const OLD: super::Old = $old;

            $(#[test]
            fn $test() {
                super::$file::$test(OLD);
            })*
        }
    };
}

release!(from_0_1, "0.1", raises 0);
release!(from_0_2, "0.2", raises 1);
release!(from_0_3, "0.3", raises 2);
release!(from_0_4, "0.4", raises 3);
release!(from_0_5, "0.5", keeps 4);
