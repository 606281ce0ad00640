//! `tenants`: runs `kvorumctl tenant list` against a cluster.

use std::ffi::OsString;

use anyhow::{Result, bail};

use crate::cli::Target;
use crate::ctl;
use crate::output::Format;
use crate::session::{Session, status_of};

pub(crate) async fn run(session: &Session, target: Target) -> Result<u8> {
    if session.format == Some(Format::Yaml) {
        bail!("--output=yaml does not apply to tenants; use --output=json");
    }
    let command = ["tenant", "list"].into_iter().chain(session.format.map(|_| "--write-out=json"));
    let cluster = session.cluster(target.cluster.as_deref()).await?;
    let status = status_of(&cluster);
    let members = ctl::all_members(&cluster, &status)?;
    ctl::execute(session, &cluster, &members, command.map(OsString::from).collect(), None).await
}
