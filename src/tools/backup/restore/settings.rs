//! What a restore installs beside the keys: access rules and tenant limits. It refuses before it would lose either.

use std::path::Path;

use kvorum_core::transfer::{Accepted, Risk};
use kvorum_proto::kvorumpb::Tenant;
use kvorum_snapshot::AuthImage;

use super::Planned;
use super::access::Access;
use crate::error::Result;
use crate::format::layout::AuthVersion;
use crate::format::tenants::Table;
use crate::progress::Progress;

#[derive(Default)]
pub(super) struct Settings {
    pub access: Access,
    pub tenants: Vec<Tenant>,
    /// Why the backup's tenant limits cannot be set.
    pub lost_limits: Option<&'static str>,
    /// Set if a denied or cold object could change the restore.
    withheld: Option<(Risk, String)>,
}

impl Settings {
    pub(super) async fn read(
        planned: Planned<'_>,
        accepted: &Accepted,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        const DAMAGED: &str = "tenant limits are damaged in the backup's manifest, so the restored data would have \
                               none; restore another backup";
        const GONE: &str = "tenant limits are only in the backup's rules object, which is gone, so the restored data \
                            would have none; restore another backup";
        let Planned { store, catalog, plan, .. } = planned;
        let withheld = planned.assess_withheld()?;
        let mut access = Access::read(store, catalog, &plan.base, accepted, scratch, progress).await?;
        let is_gone = access.tenants.is_none() && plan.base.has_rules && plan.base.tenant_limits.is_none();
        let tenants = access
            .tenants
            .take()
            .or_else(|| Some(Table::unpack(&plan.base, &store.keys.identities)?.tenants));
        Ok(Self {
            withheld,
            access,
            lost_limits: tenants.is_none().then_some(DAMAGED).or(is_gone.then_some(GONE)),
            tenants: tenants.unwrap_or_default(),
        })
    }

    fn risks(&self, point: &AuthImage, accepted: &Accepted) -> Vec<(Risk, String)> {
        let mut risks = self.access.risks(point, accepted);
        risks.extend(self.lost_limits.map(|cause| (Risk::LostLimits, cause.to_owned())));
        risks.extend(self.withheld.clone());
        risks
    }

    /// Refuses unless every risk of restoring a point with these rules is accepted.
    pub(super) fn check(&self, point: &AuthImage, accepted: &Accepted) -> Result<()> {
        accepted.require_all(self.risks(point, accepted))
    }

    /// Does the same from a manifest, before any download. It stays quiet if the answer depends on the point's users.
    pub(super) fn check_version(&self, point: Option<AuthVersion>, accepted: &Accepted) -> Result<()> {
        let Some(AuthVersion { revision, enabled }) = point else { return Ok(()) };
        let risks = self.risks(&AuthImage { revision, enabled, ..AuthImage::default() }, accepted);
        if risks.iter().any(|(risk, _)| *risk == Risk::OpenAccess) {
            return Ok(());
        }
        accepted.require_all(risks)
    }
}
