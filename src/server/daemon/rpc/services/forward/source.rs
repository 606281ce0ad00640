//! This member's connections to the source. A check finds the members that serve the cluster that was imported.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use kvorum_client::{Client, Code, Error};
use kvorum_core::space::memory::{MemoryPlan, Part};
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::apply::State;
use kvorum_state::auth::AuthError;
use kvorum_state::standby::{Effect, Route, SourceAuth, Verdict};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::rules::{AuthVersion, Rules, version_of};
use super::{RETRY_INTERVAL, to_status, unavailable};
use crate::rpc::pipeline::access::Caller;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status::auth_status;

/// After this time, requests wait for a new check, because the source's users and roles may have changed.
const CHECK_AGE_MAX: Duration = Duration::from_secs(3);
/// It includes the TLS handshake and the login of a new connection.
const CHECK_TIMEOUT: Duration = Duration::from_secs(6);
/// A member of the source gets no requests if it responds this much later than the fastest one.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a restarted member of a promoted cluster holds requests for its first check.
const FIRST_CHECK_WAIT: Duration = Duration::from_secs(2);
/// The limit for a forwarded request whose client has set no earlier deadline.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates a client of the source. It is called again if the source rejects the credentials.
pub(crate) type SourceConnector = Arc<dyn Fn() -> Result<Client, String> + Send + Sync>;

pub(super) struct Source {
    connector: Option<SourceConnector>,
    state: State,
    response_bytes_max: usize,
    /// The cluster ID of the import, as of the last check.
    cluster_id: AtomicU64,
    passed: Mutex<Option<Check>>,
    /// Why the last check failed.
    failure: Mutex<Option<String>>,
    /// Since when every check has failed for a cause that waiting does not end.
    unusable_since: Mutex<Option<Instant>>,
    /// The epoch in which the source has shown a CORRUPT alarm that is no fence of this cluster.
    corrupt_in: Mutex<Option<u64>>,
    /// When a request first waited for the first check.
    first_wait: OnceLock<Instant>,
    /// Locked during a check, so that concurrent requests share it.
    connection: tokio::sync::Mutex<Connection>,
}

#[derive(Default)]
struct Connection {
    client: Option<Client>,
    last: Option<(Instant, Result<Check, String>)>,
}

#[derive(Clone)]
pub(super) struct Check {
    started: Instant,
    /// A client of the healthy members.
    pub(super) client: Arc<Client>,
    pub(super) revision: i64,
    auth: AuthVersion,
    /// `None` if the copy of the users and roles was current.
    rules: Option<Arc<Rules>>,
}

impl Check {
    pub(super) fn return_record(&self) -> Option<u64> {
        self.rules.as_ref()?.return_record
    }
}

impl Source {
    pub(super) fn new(connector: Option<SourceConnector>, state: State, memory_bytes: Option<u64>) -> Source {
        let limit = MemoryPlan::new(memory_bytes).budget(Part::SourceResponse);
        Source {
            connector,
            state,
            response_bytes_max: limit.unwrap_or(usize::MAX),
            cluster_id: AtomicU64::new(0),
            passed: Mutex::default(),
            failure: Mutex::default(),
            unusable_since: Mutex::default(),
            corrupt_in: Mutex::default(),
            first_wait: OnceLock::new(),
            connection: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn is_configured(&self) -> bool {
        self.connector.is_some()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.passed.lock().is_none() && self.failure.lock().is_none()
    }

    /// Returns whether the source has the record of an emergency return, or is about to be asked for the first time.
    pub(super) fn may_have_taken_over(&self) -> bool {
        if self.is_configured() && self.is_unchecked() {
            return self.first_wait.get_or_init(Instant::now).elapsed() < FIRST_CHECK_WAIT;
        }
        let Some(record) = self.passed.lock().as_ref().and_then(Check::return_record) else { return false };
        self.state
            .import()
            .and_then(|import| import.first_return_record())
            .is_some_and(|first| record >= first)
    }

    /// Returns whether a request should fail at once. A client that timed out would never see the cause.
    pub(super) fn is_unusable(&self) -> bool {
        self.unusable_since.lock().is_some_and(|since| since.elapsed() > CHECK_AGE_MAX)
    }

    /// Returns the client, if the source would still allow the caller what this member's copy allows.
    pub(super) async fn for_client(
        &self,
        route: Route,
        effect: Effect,
        caller: &Caller,
    ) -> Result<Arc<Client>, Status> {
        let Check { client, rules, .. } = self.current(route).await?;
        match rules.map_or(Verdict::Serve, |rules| rules.judge(caller, effect)) {
            Verdict::Serve => Ok(client),
            Verdict::LogInAgain => Err(auth_status(AuthError::InvalidToken)),
            Verdict::Hold => Err(permissions_changed()),
        }
    }

    /// Fails if the last check found that the user of an open stream has lost a permission at the source. It never
    /// waits, and ignores the user's token and password.
    pub(super) fn check_stream(&self, route: Route, caller: &Caller) -> Result<(), Status> {
        let rules = self.recent().and_then(|check| self.applicable(check, route)?.rules);
        match rules.map(|rules| rules.judge(&caller.without_expiry(), Effect::Read)) {
            Some(Verdict::Hold) => Err(permissions_changed()),
            _ => Ok(()),
        }
    }

    /// `login` must have the password of the copy.
    pub(super) async fn confirm_login(
        &self,
        route: Route,
        login: &pb::AuthenticateRequest,
    ) -> Result<(), Status> {
        // Without the source, a token is of use only for this cluster's own calls, such as a failover.
        let check = self.recent().and_then(|check| self.applicable(check, route));
        if let Some(Check { client, rules: Some(rules), .. }) = check
            && rules.doubts(&login.name)
        {
            client.call(login).await.map_err(to_status)?;
            rules.confirm(&login.name);
        }
        Ok(())
    }

    async fn current(&self, route: Route) -> Result<Check, Status> {
        if let Some(check) = self.recent().and_then(|check| self.applicable(check, route)) {
            return Ok(check);
        }
        let check = Box::pin(self.refresh()).await;
        let check = check.map_err(|cause| unavailable(&format!("cannot forward to the source: {cause}")))?;
        self.applicable(check, route)
            .ok_or_else(|| unavailable("the copy of the source's users is being replaced"))
    }

    /// Returns the check unless it has compared another copy of the users and roles.
    fn applicable(&self, check: Check, route: Route) -> Option<Check> {
        if self.copied_version(route.source_auth) == Some(check.auth) {
            return Some(Check { rules: None, ..check });
        }
        let copy = version_of(&self.state.auth());
        check.rules.as_ref().is_some_and(|rules| rules.versions[1] == copy).then_some(check)
    }

    /// Returns the version of the source's users and roles that this member has, unless they were changed here.
    fn copied_version(&self, imported: Option<SourceAuth>) -> Option<AuthVersion> {
        imported.filter(|auth| !auth.is_changed(&self.state.auth())).map(|auth| (auth.enabled, auth.revision))
    }

    /// Returns why a forwarded request would fail now.
    pub(super) fn check_health(&self, route: Route) -> Result<(), String> {
        if self.recent().is_none() {
            return Err(self.failure.lock().clone().unwrap_or_else(|| "it does not respond".to_owned()));
        }
        match *self.corrupt_in.lock() == Some(route.epoch) {
            true => Err("it has a CORRUPT alarm".to_owned()),
            false => Ok(()),
        }
    }

    pub(super) fn note_corruption(&self, epoch: Option<u64>) {
        *self.corrupt_in.lock() = epoch;
    }

    /// Returns the client for this member's own requests, if it has passed a check. A slow check must not stop
    /// the renewal of leases.
    pub(super) fn client(&self) -> Option<Arc<Client>> {
        self.passed.lock().as_ref().map(|check| check.client.clone())
    }

    /// Repeats the check, so that requests need not wait for it.
    pub(super) async fn look(&self) -> Option<Check> {
        self.refresh().await.ok()
    }

    /// Closes the connections.
    pub(super) async fn disconnect(&self) {
        *self.connection.lock().await = Connection::default();
        (*self.passed.lock(), *self.failure.lock(), *self.unusable_since.lock()) = (None, None, None);
    }

    pub(super) fn check_cluster_id(&self, found: u64) -> Result<(), String> {
        match self.cluster_id.load(Relaxed) {
            expected if expected == found => Ok(()),
            expected => Err(format!(
                "--kvorum-source-endpoints leads to cluster {found:x}, but cluster {expected:x} was imported"
            )),
        }
    }

    /// Checks every endpoint that can be reached, and fails if there is none.
    pub(super) async fn check_endpoints(&self) -> Result<(), Status> {
        let refuse = |cause: String| {
            let text = format!("member cannot forward to the source: {cause}");
            RefusalCause::SourceUnusable.etcdserver(text)
        };
        let client = self.connect().map_err(refuse)?;
        let members: Vec<_> = client.each().collect();
        let results = join_all(members.into_iter().map(|member| async move {
            self.probe(&member).await?;
            read_auth_version(&member, true).await
        }))
        .await;
        let has_passed = results.iter().any(Result::is_ok);
        match results.into_iter().filter_map(Result::err).find(|failure| !has_passed || failure.is_lasting) {
            Some(failure) => Err(refuse(failure.cause)),
            None => Ok(()),
        }
    }

    fn recent(&self) -> Option<Check> {
        self.passed.lock().clone().filter(|check| check.started.elapsed() < CHECK_AGE_MAX)
    }

    fn connect(&self) -> Result<Client, String> {
        let connector = self.connector.as_ref().ok_or("--kvorum-source-endpoints is not set")?;
        Ok(connector()?
            .with_call_timeout(CALL_TIMEOUT)
            .with_message_limits(usize::MAX, self.response_bytes_max))
    }

    async fn refresh(&self) -> Result<Check, String> {
        let mut connection = self.connection.lock().await;
        if let Some((_, result)) =
            connection.last.as_ref().filter(|(ended, _)| ended.elapsed() < RETRY_INTERVAL)
        {
            return result.clone();
        }
        let is_new = connection.client.is_none();
        let result = match connection.client.take().map_or_else(|| self.connect(), Ok) {
            Ok(client) => self.check(connection.client.insert(client), is_new).await,
            Err(cause) => Err(Failure { cause, is_lasting: true }),
        };
        let is_lasting = result.as_ref().is_err_and(|failure| failure.is_lasting);
        connection.client.take_if(|_| is_lasting);
        let since = *self.unusable_since.lock();
        *self.unusable_since.lock() = is_lasting.then(|| since.unwrap_or_else(Instant::now));
        let result = result.map_err(|failure| failure.cause);
        if result.is_ok() || is_lasting {
            *self.passed.lock() = result.clone().ok();
        }
        let failed_before = std::mem::replace(&mut *self.failure.lock(), result.clone().err()).is_some();
        if let (Err(cause), false) = (&result, failed_before) {
            tracing::warn!(cause, "cannot use the source of the migration");
        }
        connection.last = Some((Instant::now(), result.clone()));
        result
    }

    async fn check(&self, all: &Client, checks_role: bool) -> Result<Check, Failure> {
        let (client, revision) = self.find_healthy(all).await?;
        let (started, checker) = (Instant::now(), client.clone().with_call_timeout(CHECK_TIMEOUT));
        let auth = read_auth_version(&checker, checks_role).await?;
        let copy = self.state.auth();
        let copied = self.copied_version(self.state.import().and_then(|import| import.switch?.source_auth));
        let known = self.passed.lock().as_ref().and_then(|check| check.rules.clone());
        let rules = match known.filter(|rules| rules.versions == [auth, version_of(&copy)]) {
            _ if copied == Some(auth) => None,
            Some(rules) => Some(rules),
            None => Some(Arc::new(Rules::read(&checker, auth, &copy, copied.map(|(_, at)| at)).await?)),
        };
        Ok(Check { started, client: Arc::new(client), revision, auth, rules })
    }

    /// Returns a client of the members that serve a linearizable read, and the source's revision.
    async fn find_healthy(&self, all: &Client) -> Result<(Client, i64), Failure> {
        let probe = |member: Client| async move { (self.probe(&member).await, member) };
        let mut probes: FuturesUnordered<_> = all.each().map(probe).collect();
        let (mut healthy, mut revision, mut failures) = (Vec::new(), 0, Vec::new());
        let mut deadline = Instant::now() + 2 * CHECK_TIMEOUT;
        while let Ok(Some((result, member))) = timeout_at(deadline, probes.next()).await {
            match result {
                Ok(found) => {
                    healthy.extend(member.endpoints().map(str::to_owned));
                    revision = revision.max(found);
                    deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
                }
                Err(failure) => failures.push(failure),
            }
        }
        let client = all.select(|endpoint| healthy.iter().any(|one| one == endpoint));
        client.map(|client| (client, revision)).ok_or_else(|| {
            let worst = failures.into_iter().max_by_key(|failure| failure.is_lasting);
            worst.unwrap_or_else(|| Error::NoEndpoint.into())
        })
    }

    /// Returns the revision of a member that continues the imported history.
    async fn probe(&self, member: &Client) -> Result<i64, Failure> {
        let lasting = |cause| Failure { cause, is_lasting: true };
        let import = self.state.import().unwrap_or_default();
        self.cluster_id.store(import.source_cluster_id().unwrap_or_default(), Relaxed);
        let head = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let header =
            member.clone().with_call_timeout(CHECK_TIMEOUT).range(&head).await?.header.unwrap_or_default();
        // `migrate check` asks before anything is imported.
        if import.session != 0 {
            self.check_cluster_id(header.cluster_id).map_err(lasting)?;
        }
        if header.revision < import.revision.0 {
            let (imported, found) = (import.revision, header.revision);
            return Err(lasting(format!("the source's revision went back from {imported} to {found}")));
        }
        Ok(header.revision)
    }
}

async fn read_auth_version(client: &Client, checks_role: bool) -> Result<AuthVersion, Failure> {
    let client = client.clone().with_call_timeout(CHECK_TIMEOUT);
    let auth = client.call(&pb::AuthStatusRequest {}).await?;
    if checks_role && auth.enabled {
        client.call(&pb::AuthRoleListRequest {}).await?;
    }
    Ok((auth.enabled, auth.auth_revision))
}

struct Failure {
    cause: String,
    /// The settings are wrong, so waiting does not help.
    is_lasting: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error.code() {
            Some(Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated) => Failure {
                cause: format!(
                    "{error}; set --kvorum-source-user or --kvorum-source-cert to a user with the root role"
                ),
                is_lasting: true,
            },
            _ => Failure { cause: error.to_string(), is_lasting: false },
        }
    }
}

fn permissions_changed() -> Status {
    unavailable(
        "this user's permissions have changed at the source; its requests resume when the follower has imported them",
    )
}
