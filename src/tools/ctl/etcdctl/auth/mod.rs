//! `auth`: enables and disables authentication.

pub(crate) mod role;
pub(crate) mod user;

use kvorum_client::ErrorKind;
use kvorum_proto::etcdserverpb as pb;

use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::stdout::print;

/// Enables authentication. If the root user lacks the root role, creates and grants it first.
pub(crate) async fn enable(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("auth enable command does not accept any arguments")?;
    let (client, _) = session.connect().await?;
    if let Err(error) = client.call(&pb::AuthEnableRequest {}).await {
        if error.kind() != ErrorKind::RootRoleMissing {
            return Err(error.into());
        }
        client.call(&pb::AuthRoleAddRequest { name: "root".into() }).await?;
        client.call(&pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() }).await?;
        client.call(&pb::AuthEnableRequest {}).await?;
    }
    print("Authentication Enabled\n")
}

pub(crate) async fn disable(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("auth disable command does not accept any arguments")?;
    let (client, _) = session.connect().await?;
    client.call(&pb::AuthDisableRequest {}).await?;
    print("Authentication Disabled\n")
}

pub(crate) async fn status(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("auth status command does not accept any arguments")?;
    let (client, printer) = session.connect().await?;
    print(printer.auth_status(&client.call(&pb::AuthStatusRequest {}).await?)?)
}
