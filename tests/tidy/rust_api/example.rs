//! The example of docs/clients/rust.md.

use kvorum::client::{Client, Error, Timeouts};
use kvorum::proto::etcdserverpb::{PutRequest, RangeRequest};

async fn put_and_get() -> Result<(), Error> {
    let client = Client::connect(["http://127.0.0.1:2379"], Timeouts::default())?;
    client.put(&PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() }).await?;
    let response = client.range(&RangeRequest { key: "greeting".into(), ..Default::default() }).await?;
    assert_eq!(response.kvs[0].value, "hello");
    Ok(())
}
