//! An example of docs/clients/rust.md.

use std::time::Duration;

use kvorum::client::{Client, Error, ErrorKind};
use kvorum::proto::etcdserverpb::PutRequest;

/// Returns false if the request's lease has expired.
async fn put_with_lease(client: &Client, request: &PutRequest) -> Result<bool, Error> {
    loop {
        match client.put(request).await {
            Err(error) if error.kind() == ErrorKind::LeaseNotFound => return Ok(false),
            Err(error) if error.may_retry_write() => tokio::time::sleep(Duration::from_secs(1)).await,
            result => return result.map(|_| true),
        }
    }
}
