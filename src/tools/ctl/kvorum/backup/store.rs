//! The flags that reach a backup store, for the `backup` commands and for `history`, `diff` and `undo`.

use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use kvorum_backup::{Identities, Keys, StoreConfig};
use kvorum_core::transfer::StoreUrl;

use super::options::{Result, invalid};
use crate::base::flags::parse_duration;
use crate::base::options::{OTHER, Setting, Tracked, flags_of, non_empty, scratch_dir};

pub(crate) const HEADING: &str = "Store";
/// Only `backup --help` lists the flags under this heading.
pub(crate) const CONNECTION_HEADING: &str = "Connection to the store";

/// Each of these has an `ETCDCTL_` variable.
#[derive(clap::Args)]
#[command(next_help_heading = CONNECTION_HEADING)]
pub(crate) struct StoreOptions {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory such as ./backups
    /// (default: $ETCDCTL_STORE)
    #[arg(long = "store", value_name = "STORE", help_heading = HEADING)]
    url: Option<String>,
    /// URL of the storage service (default: the provider's)
    #[arg(long)]
    store_endpoint: Option<String>,
    /// Additional CAs for the storage service, or its self-signed certificate
    #[arg(long, value_name = "PATH")]
    store_cacert: Option<String>,
    /// S3 region (default: $AWS_REGION or us-east-1)
    #[arg(long)]
    store_region: Option<String>,
    /// Put the S3 bucket in the host name instead of the path
    #[arg(long)]
    store_virtual_hosted: bool,
    /// Azure storage account (default: $AZURE_STORAGE_ACCOUNT_NAME)
    #[arg(long)]
    store_account: Option<String>,
    /// Use the Pod's or machine's cloud identity if no keys are set
    #[arg(long)]
    store_workload_identity: bool,
    /// How long a request or file operation may make no progress, and how long other failures are retried
    #[arg(long, default_value = "30s", value_parser = Tracked(parse_duration))]
    pub(super) store_timeout: Setting<Duration>,
    /// S3 server-side encryption: AES256, aws:kms or aws:kms:dsse
    #[arg(long)]
    sse: Option<String>,
    /// KMS key for --sse=aws:kms or aws:kms:dsse
    #[arg(long)]
    sse_kms_key_id: Option<String>,
    /// File with private keys from age-keygen, to read encrypted data; can be repeated
    #[arg(long, value_name = "PATH", help_heading = HEADING)]
    pub(super) identity_file: Vec<String>,
    /// Directory for the uncompressed snapshot (default: $TMPDIR or /tmp)
    #[arg(long, value_name = "PATH", help_heading = OTHER)]
    scratch_dir: Option<String>,
}

impl StoreOptions {
    /// Returns the names of the flags.
    pub(crate) fn names() -> impl Iterator<Item = String> {
        flags_of::<Self>().into_iter().map(|flag| flag.get_id().to_string())
    }

    pub(crate) fn is_given(&self) -> bool {
        self.url.is_some()
    }

    pub(crate) fn config(&self) -> Result<StoreConfig> {
        let url = non_empty(&self.url).ok_or_else(|| {
            invalid("--store is required; set it or ETCDCTL_STORE to a URL such as s3://my-bucket/db")
        })?;
        let text = |value: &Option<String>| non_empty(value).map(str::to_owned);
        Ok(StoreConfig {
            url: store_url(url).map_err(|problem| invalid(format!("--store: {problem}")))?,
            endpoint: text(&self.store_endpoint),
            region: text(&self.store_region),
            account: text(&self.store_account),
            ca_file: text(&self.store_cacert).map(Into::into),
            virtual_hosted: self.store_virtual_hosted,
            sse: text(&self.sse),
            sse_kms_key_id: text(&self.sse_kms_key_id),
            workload_identity: self.store_workload_identity,
            timeout: self.store_timeout.value,
            environment: std::env::vars_os()
                .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
                .collect(),
            keys: Keys::for_reading(self.identities()?),
        })
    }

    pub(super) fn identities(&self) -> Result<Identities> {
        Identities::read(&self.identity_file)
    }

    pub(crate) fn scratch_dir(&self) -> PathBuf {
        scratch_dir(&self.scratch_dir)
    }
}

/// Accepts a URL or a path. `backups/db` is refused, because it may be a bucket without its scheme.
fn store_url(text: &str) -> Result<StoreUrl, String> {
    let mut parts = Path::new(text).components().peekable();
    let mut path = match parts.peek() {
        Some(Component::RootDir) => PathBuf::new(),
        Some(Component::CurDir | Component::ParentDir) => std::env::current_dir()
            .map_err(|error| format!("cannot read the working directory: {error}; use an absolute path"))?,
        _ if text.contains("://") => return text.parse(),
        _ => {
            return text
                .parse::<StoreUrl>()
                .map_err(|problem| format!("{problem}. Start a relative path with ./"));
        }
    };
    // The working directory has no symbolic links, so `..` removes its last part.
    while let Some(part) = parts.next_if(|part| matches!(part, Component::CurDir | Component::ParentDir)) {
        if part == Component::ParentDir {
            path.pop();
        }
    }
    path.extend(parts);
    let absolute = path.to_str().ok_or_else(|| format!("{path:?} is not UTF-8; use another directory"))?;
    format!("file://{absolute}").parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_can_be_a_path() {
        let here = std::env::current_dir().unwrap();
        for (text, path) in
            [("./a/", here.join("a")), ("../a", here.with_file_name("a")), ("/a/b", PathBuf::from("/a/b"))]
        {
            assert_eq!(store_url(text).unwrap().to_string(), format!("file://{}", path.display()));
        }
        assert!(store_url("bucket/db").unwrap_err().contains("with ./"));
    }
}
