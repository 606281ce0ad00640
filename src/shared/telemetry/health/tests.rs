use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use kvorum_core::types::MemberId;
use tower::ServiceExt;

use super::*;

/// A member as a test wants it to be.
#[derive(Clone, Default)]
struct Member {
    leaderless: bool,
    learner: bool,
    alarms: Vec<AlarmKind>,
    unreadable: Option<&'static str>,
    cluster_version: Option<&'static str>,
}

impl Facts for Member {
    fn has_leader(&self) -> bool {
        !self.leaderless
    }

    fn is_learner(&self) -> bool {
        self.learner
    }

    fn alarms(&self) -> Vec<Alarm> {
        self.alarms.iter().map(|kind| Alarm { member: MemberId(1), kind: *kind }).collect()
    }

    fn serializable_read(&self) -> Result<(), String> {
        Ok(())
    }

    fn linearizable_read(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + '_>> {
        Box::pin(async { self.unreadable.map_or(Ok(()), |error| Err(error.to_owned())) })
    }

    fn cluster_version(&self) -> Option<String> {
        self.cluster_version.map(str::to_owned)
    }

    fn refresh(&self, metrics: &Metrics) {
        metrics.server.has_leader.set(i64::from(self.has_leader()));
    }
}

async fn ask(member: &Member, method: &str, path: &str) -> (u16, String) {
    let facts = Latest::new(Arc::new(member.clone()));
    ask_for(&facts, method, path).await
}

async fn ask_for(facts: &Latest, method: &str, path: &str) -> (u16, String) {
    let router = routes(facts.clone(), Metrics::new(false));
    let request = Request::builder().method(method).uri(path).body(Body::empty()).expect("a request");
    let response = router.oneshot(request).await.expect("an answer");
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    (status, String::from_utf8_lossy(&body).into_owned())
}

async fn story(member: Member, cases: &[(&str, u16, &str)]) {
    for (path, status, body) in cases {
        assert_eq!(ask(&member, "GET", path).await, (*status, (*body).to_owned()), "{path}");
    }
}

#[tokio::test]
async fn a_healthy_voter() {
    let member = Member { cluster_version: Some("3.7.0"), ..Member::default() };
    let all =
        "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    story(
        member,
        &[
            ("/health", 200, r#"{"health":"true","reason":""}"#),
            ("/livez", 200, "ok\n"),
            ("/readyz", 200, "ok\n"),
            ("/readyz?verbose", 200, all),
            ("/readyz/non_learner", 200, "ok\n"),
            ("/livez?verbose&exclude=serializable_read", 200, "ok\n"),
            (
                "/version",
                200,
                r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0","kvorum":"0.8.0"}"#,
            ),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_member_that_has_lost_its_quorum_is_alive_but_not_ready() {
    let member =
        Member { leaderless: true, unreadable: Some("etcdserver: request timed out"), ..Member::default() };
    let failed = "[+]data_corruption ok\n[+]serializable_read ok\n\
                  [-]linearizable_read failed: etcdserver: request timed out\n[+]non_learner ok\n\n";
    story(
        member,
        &[
            ("/health", 503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"),
            ("/health?serializable=true", 200, r#"{"health":"true","reason":""}"#),
            ("/livez", 200, "ok\n"),
            ("/readyz", 503, failed),
            ("/readyz?exclude=linearizable_read", 200, "ok\n"),
            ("/readyz/serializable_read", 200, "ok\n"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_leader_that_cannot_read_says_why() {
    let member = Member { unreadable: Some("etcdserver: request timed out"), ..Member::default() };
    let body = "{\"health\":\"false\",\"reason\":\"RANGE ERROR:etcdserver: request timed out\"}\n";
    story(member, &[("/health", 503, body)]).await;
}

#[tokio::test]
async fn alarms_make_unhealthy_unless_they_are_excluded() {
    let member = Member { alarms: vec![AlarmKind::NoSpace], ..Member::default() };
    story(
        member,
        &[
            ("/health", 503, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n"),
            ("/health?exclude=NOSPACE", 200, r#"{"health":"true","reason":""}"#),
            ("/readyz", 200, "ok\n"),
        ],
    )
    .await;
    let member = Member { alarms: vec![AlarmKind::Corrupt], ..Member::default() };
    story(
        member,
        &[("/readyz/data_corruption", 503, "[-]data_corruption failed: alarm activated: CORRUPT\n\n")],
    )
    .await;
}

#[tokio::test]
async fn a_learner_is_not_ready() {
    let member = Member { learner: true, ..Member::default() };
    story(
        member,
        &[
            ("/readyz/non_learner", 503, "[-]non_learner failed: not supported for learner\n\n"),
            (
                "/version",
                200,
                r#"{"etcdserver":"3.7.5","etcdcluster":"not_decided","storage":"unknown","kvorum":"0.8.0"}"#,
            ),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_probe_may_wait_until_a_member_is_ready() {
    let starting = Member { unreadable: Some("it waits for b"), ..Member::default() };
    let facts = Latest::new(Arc::new(starting.clone()));
    let runs = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        facts.replace(Arc::new(Member::default()));
    };
    let (answer, ()) = tokio::join!(ask_for(&facts, "GET", "/readyz?wait=1m"), runs);
    assert_eq!(answer, (200, "ok\n".to_owned()));

    facts.replace(Arc::new(starting));
    let began = Instant::now();
    let (status, body) = ask_for(&facts, "GET", "/readyz?wait=100ms").await;
    assert_eq!(status, 503);
    assert!(body.contains("it waits for b"), "{body}");
    assert!(began.elapsed() >= Duration::from_millis(100), "{:?}", began.elapsed());

    for wait in ["soon", "-1s", "0", ""] {
        let (status, body) = ask_for(&facts, "GET", &format!("/readyz?wait={wait}")).await;
        assert_eq!(
            (status, body),
            (400, format!("wait is {wait:?}: must be a duration above 0, such as 4s\n"))
        );
    }
}

#[tokio::test]
async fn only_get_is_allowed() {
    for path in ["/health", "/livez", "/version", "/readyz/non_learner"] {
        let answer = ask(&Member::default(), "POST", path).await;
        assert_eq!(answer, (405, "Method Not Allowed\n".to_owned()), "{path}");
    }
}

#[tokio::test]
async fn metrics_show_what_the_facts_say_now() {
    let (status, text) = ask(&Member::default(), "GET", "/metrics").await;
    assert_eq!(status, 200);
    assert!(text.lines().any(|line| line == "etcd_server_has_leader 1"), "{text}");
}

#[tokio::test]
async fn metrics_are_compressed_on_request() {
    for routes in [routes, metrics_routes] {
        let router = routes(Latest::new(Arc::new(Member::default())), Metrics::new(false));
        let request = Request::get("/metrics").header(header::ACCEPT_ENCODING, "gzip");
        let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.headers()[header::CONTENT_ENCODING], "gzip");
        assert_eq!(response.headers()[header::CONTENT_TYPE], "text/plain; version=0.0.4; charset=utf-8");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(&body[..])).unwrap();
        assert!(text.lines().any(|line| line == "etcd_server_has_leader 1"), "{text}");
    }
}
