//! The observe stage: reads the platform's objects, and queries the members. It writes nothing.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use kvorum_planner::names::MemberName;
use kvorum_planner::observed::{Observed, Registry};
use kvorum_proto::etcdserverpb::AuthStatusResponse;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::auth_sync::AuthSync;
use crate::certificates::Certificates;
use crate::importer::Importer;
use crate::platform::{Platform, PlatformError};
use crate::space_keeper::PrefixScan;
use crate::tenant_sync::TenantSync;

/// If the members have not responded after this time, one of them is probably down.
const SLOW_MEMBER: Duration = Duration::from_millis(200);

pub(super) struct Observation<F> {
    /// It lacks only the results of the Secrets stage.
    pub(super) observed: Observed,
    pub(super) found: F,
    /// The leader's auth status, if the operator manages auth.
    pub(super) auth_status: Option<AuthStatusResponse>,
}

pub(super) struct Observer<'a, P> {
    pub(super) auth: AuthSync<'a, P>,
    pub(super) certificates: &'a Certificates,
    pub(super) importer: &'a Importer,
    pub(super) prefixes: &'a PrefixScan,
    pub(super) tenants: &'a TenantSync,
    pub(super) slow_member: &'a Notify,
}

impl<P: Platform> Observer<'_, P> {
    pub(super) async fn observe(
        &self,
        start_failures: BTreeMap<MemberName, String>,
    ) -> Result<Box<Observation<P::Found>>, PlatformError> {
        let (platform, members) = (self.auth.platform, self.auth.members);
        let (observed, found) = Box::pin(platform.observe()).await?;
        let observed = with_https(Box::new(observed));
        members.set_tls(self.certificates.connector(platform, &observed).await);
        self.auth.load_credential(&observed).await;
        let mut observed = self.notify_if_slow(Box::pin(members.probe(observed))).await;
        for (name, error) in start_failures {
            observed.member_mut(&name).start_failure = Some(error);
        }
        let import = Box::pin(self.importer.observe(platform, members, &observed, &found)).await;
        let largest_prefixes = self.prefixes.refresh(members, &observed);
        let token = members.token(&observed).await;
        let auth_status = self.auth.read_status(&observed).await;
        let tenants = Box::pin(self.tenants.observe(members, &observed, auth_status.as_ref())).await;
        let registry = Registry { token, ..observed.registry.clone() };
        let observed = Observed { import, registry, largest_prefixes, tenants, ..*observed };
        Ok(Box::new(Observation { observed, found, auth_status }))
    }

    async fn notify_if_slow<T>(&self, probe: impl Future<Output = T>) -> T {
        let mut probe = pin!(probe);
        match timeout(SLOW_MEMBER, &mut probe).await {
            Ok(result) => result,
            Err(_) => {
                self.slow_member.notify_waiters();
                probe.await
            }
        }
    }
}

/// Switches the addresses of members with TLS to `https`. The box keeps the stack frame of the future small.
fn with_https(mut observed: Box<Observed>) -> Box<Observed> {
    let pods = observed.members.values_mut().filter_map(|member| member.pod.as_mut());
    for pod in pods.filter(|pod| !pod.settings.tls().mode.is_off()) {
        pod.client_url = pod.client_url.as_ref().map(|url| url.replacen("http://", "https://", 1));
    }
    observed
}
