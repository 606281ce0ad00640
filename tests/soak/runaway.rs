//! A tenant that runs away in each known way. Its own errors do not count, because the checks are about the others.

use std::time::Duration;

use futures::future::join_all;
use kvorum::client::{Client, Error, User};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::load::put_request;
use tokio::time::{sleep, timeout};

use crate::access::{Access, Login};

const CLIENTS: usize = 50;
const DURATION: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(40);

#[derive(Clone, Copy)]
enum Runaway {
    Logins,
    Leases,
    Scans,
    Overwrites,
}

pub(crate) fn start(access: &Access) {
    let access = access.clone();
    tokio::spawn(async move {
        for runaway in
            [Runaway::Overwrites, Runaway::Scans, Runaway::Leases, Runaway::Logins].into_iter().cycle()
        {
            sleep(PAUSE).await;
            let client = access.balanced(Login::Noisy);
            let user = access.noisy();
            let _ =
                timeout(DURATION, join_all((0..CLIENTS).map(|number| runaway.run(&client, &user, number))))
                    .await;
        }
    });
}

impl Runaway {
    async fn run(self, client: &Client, user: &User, number: usize) {
        loop {
            if self.call(client, user, number).await.is_err() {
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn call(self, client: &Client, user: &User, number: usize) -> Result<(), Error> {
        match self {
            Self::Logins => client
                .call(&pb::AuthenticateRequest { name: user.name.clone(), password: user.password.clone() })
                .await
                .map(drop),
            Self::Leases => client.call(&pb::LeaseGrantRequest { ttl: 20, id: 0 }).await.map(drop),
            Self::Overwrites => {
                client.put(&put_request(&format!("noisy/{number}"), &"x".repeat(1000))).await.map(drop)
            }
            Self::Scans => {
                let scan = pb::RangeRequest {
                    key: "noisy/".into(),
                    range_end: "noisy0".into(),
                    count_only: true,
                    ..Default::default()
                };
                let delete = pb::DeleteRangeRequest { key: "noisy/missing".into(), ..Default::default() };
                let mut requests = vec![pb::request_op::Request::RequestRange(scan); 100];
                requests.push(pb::request_op::Request::RequestDeleteRange(delete));
                let success =
                    requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
                client.txn(&pb::TxnRequest { success, ..Default::default() }).await.map(drop)
            }
        }
    }
}
