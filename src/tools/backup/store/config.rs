//! Opens a store from flags and the providers' standard environment variables.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::text::{self, BYTE_ORDER_MARK};
use kvorum_core::transfer::{FailureReason as Reason, Provider, StoreUrl, check_endpoint, check_name};
use kvorum_tls::WebTrust;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};

use super::backend::{Backend, Quirks};
use super::directory::DIRECTORIES;
use super::error::{describe, is_out_of_space};
use super::http::Connector;
use super::mount::{self, Root};
use super::staged::create_directory;
use super::{Store, fstab, retry};
use crate::encryption::Keys;
use crate::error::Result;

/// The library reads this file only once. It rereads the token files of AWS and Azure by itself.
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

#[derive(Clone)]
pub struct StoreConfig {
    pub url: StoreUrl,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub account: Option<String>,
    pub ca_file: Option<PathBuf>,
    pub virtual_hosted: bool,
    pub sse: Option<String>,
    pub sse_kms_key_id: Option<String>,
    /// Allows credentials from the platform, which may involve its metadata service.
    pub workload_identity: bool,
    /// How long a request may make no progress, and how long other failures are retried.
    pub timeout: Duration,
    pub environment: BTreeMap<String, String>,
    pub keys: Keys,
}

impl StoreConfig {
    /// Like [`Self::open`], but first creates a missing directory. Buckets are never created.
    pub fn create(&self) -> Result<Store> {
        let mut is_new = false;
        if self.url.provider == Provider::File && self.validate().is_ok() {
            self.check_mounted()?;
            let directory = self.directory();
            let create = move || {
                // A mount point without its share is an empty directory.
                let is_new = !DIRECTORIES.iter().any(|name| directory.join(name).is_dir());
                create_directory("/".as_ref(), &directory, None).map(|()| is_new)
            };
            is_new = mount::wait_for(self.timeout, create).map_err(|error| {
                let (reason, advice) = match is_out_of_space(&error) {
                    true => (Reason::StoreFull, "free some space"),
                    false if error.kind() == ErrorKind::TimedOut => {
                        (Reason::StoreUnavailable, "check its mount")
                    }
                    false => (
                        Reason::StoreUnavailable,
                        "correct the URL, or create the directory and give it to this user",
                    ),
                };
                reason.error(format!("cannot create {}: {error}; {advice}", self.url))
            })?;
        }
        Ok(Store { is_new, ..self.open()? })
    }

    /// Checks the settings. Sends no request.
    pub fn open(&self) -> Result<Store> {
        self.validate().map_err(|problem| Reason::InvalidArgument.error(problem))?;
        self.check_credentials()?;
        let root = (self.url.provider == Provider::File).then(|| self.open_root()).transpose()?;
        let is_secret =
            |name: &str| ["_KEY", "_SECRET", "_TOKEN", "_BASE64"].iter().any(|end| name.ends_with(end));
        let secrets: Vec<_> =
            self.variables().filter(|(name, _)| is_secret(name)).map(|(_, value)| value.to_owned()).collect();
        let trust = WebTrust::load(self.ca_file.clone())
            .map_err(|error| Reason::InvalidArgument.error(format!("--store-cacert: {error}")))?;
        let backend =
            Backend::new(self.clone(), Connector { trust, timeout: self.timeout }).map_err(|error| {
                Reason::InvalidArgument.error(format!(
                    "cannot open {}: {}",
                    self.url,
                    describe(&error, &secrets)
                ))
            })?;
        let (url, keys) = (self.url.clone(), self.keys.clone());
        Ok(Store {
            url,
            keys,
            backend: Arc::new(backend),
            root,
            is_new: false,
            lists_in_order: self.lists_in_order(),
            uses_workload_identity: self.workload_identity,
            secrets,
        })
    }

    fn open_root(&self) -> Result<Root> {
        self.check_mounted()?;
        let url = &self.url;
        Root::open(self.directory(), self.timeout)
            .map_err(|error| {
                Reason::StoreUnavailable.error(format!("cannot open {url}: {error}; check its mount"))
            })?
            .ok_or_else(|| Reason::StoreNotFound.error(format!("{url} is not a directory; correct the URL")))
    }

    /// Fails if the directory is on a declared share that is not mounted.
    fn check_mounted(&self) -> Result<()> {
        let (url, directory) = (&self.url, self.directory());
        let find = move || Ok(fstab::find_unmounted(&directory));
        let problem = match mount::wait_for(self.timeout, find) {
            Ok(None) => return Ok(()),
            Ok(Some(point)) => format!(
                "{} is not mounted; mount it, or remove it from {} to use the local disk",
                point.components().as_path().display(),
                fstab::FSTAB
            ),
            Err(error) => format!("{error}; check its mount"),
        };
        Err(Reason::StoreUnavailable.error(format!("cannot open {url}: {problem}")))
    }

    fn directory(&self) -> PathBuf {
        format!("/{}", self.url.prefix).into()
    }

    /// Returns the provider's non-empty variables. Values are trimmed, because a Secret that was made from a file often
    /// ends with a newline, and may begin with a byte order mark.
    fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        let variables = self
            .environment
            .iter()
            .map(|(name, value)| (name.as_str(), value.trim_start_matches(BYTE_ORDER_MARK).trim()));
        variables.filter(|(_, value)| !value.is_empty()).filter(|(name, _)| match self.url.provider {
            Provider::S3 => name.starts_with("AWS_"),
            Provider::Gcs => name.starts_with("GOOGLE_"),
            Provider::Azure => name.starts_with("AZURE_"),
            Provider::File => false,
        })
    }

    fn variable(&self, wanted: &str) -> Option<&str> {
        self.variables().find_map(|(name, value)| (name == wanted).then_some(value))
    }

    fn validate(&self) -> Result<(), String> {
        let provider = self.url.provider;
        for (flag, is_set, applies) in [
            ("store-endpoint", self.endpoint.is_some(), provider != Provider::File),
            ("store-cacert", self.ca_file.is_some(), provider != Provider::File),
            ("store-region", self.region.is_some(), provider == Provider::S3),
            ("store-virtual-hosted", self.virtual_hosted, provider == Provider::S3),
            ("sse", self.sse.is_some(), provider == Provider::S3),
            ("store-account", self.account.is_some(), provider == Provider::Azure),
        ] {
            if is_set && !applies {
                return Err(format!(
                    "--{flag} does not apply to a {}:// store; remove it",
                    provider.scheme()
                ));
            }
        }
        match (self.sse.as_deref(), &self.sse_kms_key_id) {
            (None | Some("AES256"), None) | (Some("aws:kms" | "aws:kms:dsse"), _) => {}
            (None | Some("AES256"), Some(_)) => return Err("--sse-kms-key-id needs --sse=aws:kms".to_owned()),
            (Some(other), _) => return Err(format!("--sse={other}: use AES256, aws:kms or aws:kms:dsse")),
        }
        if self.timeout.is_zero() {
            return Err("--store-timeout must be positive, such as 30s".to_owned());
        }
        let flags = [
            ("--store-endpoint", &self.endpoint),
            ("--store-region", &self.region),
            ("--store-account", &self.account),
        ];
        let flags = flags.into_iter().filter_map(|(flag, value)| Some((flag, value.as_deref()?)));
        flags.chain(self.variables()).try_for_each(|(name, value)| {
            check_setting(name, value).map_err(|problem| format!("{name}: {problem}"))
        })
    }

    /// Without this check, a misspelled variable would silently select the node's identity.
    fn check_credentials(&self) -> Result<()> {
        let choices: &[&[&str]] = match self.url.provider {
            Provider::File => return Ok(()),
            Provider::S3 => &[&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
            Provider::Gcs => &[&["GOOGLE_SERVICE_ACCOUNT_KEY"], &[GOOGLE_KEY_FILE]],
            Provider::Azure => &[
                &["AZURE_STORAGE_ACCOUNT_KEY"],
                &["AZURE_STORAGE_SAS_TOKEN"],
                &["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET"],
            ],
        };
        let is_set = |wanted: &&str| self.variable(wanted).is_some();
        if self.workload_identity || choices.iter().any(|names| names.iter().all(is_set)) {
            return Ok(());
        }
        let choices: Vec<_> = choices.iter().map(|names| names.join(" and ")).collect();
        Err(Reason::StoreAccessDenied.error(format!(
            "no credentials for {}; set {}, or use --store-workload-identity",
            self.url,
            choices.join(", or ")
        )))
    }

    pub(super) fn read_credential_file(&self) -> Option<String> {
        Some(text::read(self.variable(GOOGLE_KEY_FILE)?.as_ref(), text::SECRET_BYTES_MAX).ok()?.lossy())
    }

    /// Passes a service account's key file as text, because the library reads only plain UTF-8. The library takes other
    /// credentials only by their path, and reports an unusable file.
    fn add_google_key(&self, builder: GoogleCloudStorageBuilder) -> GoogleCloudStorageBuilder {
        let preferred = [GoogleConfigKey::ServiceAccount, GoogleConfigKey::ServiceAccountKey];
        if preferred.iter().any(|key| builder.get_config_value(key).is_some()) {
            return builder;
        }
        let key = self.read_credential_file().unwrap_or_default();
        match serde_json::from_str::<serde_json::Value>(&key) {
            Ok(json) if json["type"] == "service_account" => builder.with_service_account_key(key),
            _ => builder,
        }
    }

    /// Returns the endpoint of the flag, or else that of AWS's variables.
    fn effective_endpoint(&self) -> Option<&str> {
        let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
        self.endpoint.as_deref().or_else(|| variables.iter().find_map(|name| self.variable(name)))
    }

    fn is_amazon(&self) -> bool {
        self.url.provider == Provider::S3
            && self.effective_endpoint().is_none_or(|url| host(url).ends_with(".amazonaws.com"))
    }

    /// Amazon guarantees the order, except in directory buckets. A compatible service might not.
    fn lists_in_order(&self) -> bool {
        self.is_amazon() && !self.url.bucket.ends_with("--x-s3") && !self.url.bucket.ends_with("--xa-s3")
    }

    /// Amazon S3 always accepts checksums, but some compatible services reject them.
    pub(super) fn initial_quirks(&self) -> Quirks {
        let checksums = self.is_amazon() || self.variable("AWS_CHECKSUM_ALGORITHM").is_some();
        Quirks { checksums, single_deletes: false }
    }

    pub(super) fn build(
        &self,
        http: &Connector,
        quirks: Quirks,
    ) -> object_store::Result<Arc<dyn ObjectStore>> {
        let is_plain = self.effective_endpoint().is_some_and(|url| url.starts_with("http://"));
        let (options, http) = (ClientOptions::new().with_allow_http(is_plain), http.clone());
        // `http` repeats failed requests. This covers errors that S3 reports in the body of a 200.
        let backoff = BackoffConfig { max_backoff: retry::DELAY_MAX, ..Default::default() };
        let retry = RetryConfig { backoff, max_retries: 1000, retry_timeout: self.timeout };
        let bucket = &self.url.bucket;
        let objects: Box<dyn ObjectStore> = match self.url.provider {
            Provider::File => {
                let directory = LocalFileSystem::new_with_prefix(self.directory())?;
                return Ok(Arc::new(directory.with_fsync(true).with_automatic_cleanup(true)));
            }
            Provider::S3 => {
                Box::new(self.s3(options, quirks).with_http_connector(http).with_retry(retry).build()?)
            }
            Provider::Gcs => {
                let builder =
                    GoogleCloudStorageBuilder::new().with_client_options(options).with_http_connector(http);
                let flags = [("base_url", &self.endpoint)];
                let builder = self.configure(builder, GoogleCloudStorageBuilder::with_config, &flags);
                Box::new(self.add_google_key(builder).with_bucket_name(bucket).with_retry(retry).build()?)
            }
            Provider::Azure => {
                let builder =
                    MicrosoftAzureBuilder::new().with_client_options(options).with_http_connector(http);
                let flags = [("endpoint", &self.endpoint), ("account_name", &self.account)];
                let builder = self.configure(builder, MicrosoftAzureBuilder::with_config, &flags);
                Box::new(builder.with_container_name(bucket).with_retry(retry).build()?)
            }
        };
        Ok(Arc::new(PrefixStore::new(objects, Path::parse(&self.url.prefix)?)))
    }

    fn s3(&self, options: ClientOptions, quirks: Quirks) -> AmazonS3Builder {
        let mut builder = AmazonS3Builder::new().with_client_options(options);
        if quirks.checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let mut endpoint = self.effective_endpoint().map(str::to_owned);
        if self.virtual_hosted {
            builder = builder.with_config(AmazonS3ConfigKey::VirtualHostedStyleRequest, "true");
            endpoint = endpoint.map(|url| virtual_hosted_endpoint(&url, &self.url.bucket));
        }
        let flags = [
            ("aws_endpoint_url_s3", &endpoint),
            ("region", &self.region),
            ("server_side_encryption", &self.sse),
            ("sse_kms_key_id", &self.sse_kms_key_id),
            ("disable_bulk_delete", &quirks.single_deletes.then(|| "true".to_owned())),
        ];
        self.configure(builder, AmazonS3Builder::with_config, &flags).with_bucket_name(&self.url.bucket)
    }

    /// Applies the variables that the library knows, and then the flags.
    fn configure<B, K: FromStr>(
        &self,
        builder: B,
        set: fn(B, K, String) -> B,
        flags: &[(&str, &Option<String>)],
    ) -> B {
        let flags = flags.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?)));
        self.variables().chain(flags).fold(builder, |builder, (name, value)| {
            match name.to_ascii_lowercase().parse() {
                Ok(key) => set(builder, key, value.to_owned()),
                Err(_) => builder,
            }
        })
    }
}

fn host(endpoint: &str) -> &str {
    let authority = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    authority.split([':', '/']).next().unwrap_or_default()
}

/// Puts the bucket in front of the endpoint's host, unless it is already there.
fn virtual_hosted_endpoint(endpoint: &str, bucket: &str) -> String {
    let (endpoint, label) = (endpoint.trim_end_matches('/'), format!("{bucket}."));
    match host(endpoint).to_lowercase().starts_with(&label.to_lowercase()) {
        true => endpoint.to_owned(),
        false => endpoint.replacen("://", &format!("://{label}"), 1),
    }
}

/// The library panics on text that is not valid in a URL or a header.
fn check_setting(name: &str, value: &str) -> Result<(), String> {
    match name {
        "--store-endpoint" | "AWS_ENDPOINT" | "AWS_ENDPOINT_URL" | "AWS_ENDPOINT_URL_S3" => {
            check_endpoint(value)
        }
        "--store-region" | "AWS_REGION" | "AWS_DEFAULT_REGION" => check_name(value),
        "--store-account" | "AZURE_STORAGE_ACCOUNT_NAME" => check_name(value),
        "GOOGLE_SERVICE_ACCOUNT_KEY" => Ok(()),
        _ if value.contains(char::is_control) => Err("the value must be a single line".to_owned()),
        _ => Ok(()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::store) fn config(url: &str, variables: &[(&str, &str)]) -> StoreConfig {
        StoreConfig {
            keys: Keys::default(),
            url: url.parse().unwrap(),
            endpoint: Some("http://localhost:1/".to_owned()),
            region: None,
            account: None,
            ca_file: None,
            virtual_hosted: false,
            sse: None,
            sse_kms_key_id: None,
            workload_identity: false,
            timeout: Duration::from_secs(1),
            environment: variables
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
        }
    }

    #[test]
    fn a_variable_may_come_from_a_file_that_windows_saved() {
        let config = config("s3://b", &[("AWS_ACCESS_KEY_ID", "\u{feff}id\r\n")]);
        assert_eq!(config.variable("AWS_ACCESS_KEY_ID"), Some("id"));
    }

    #[test]
    fn the_platform_identity_is_opt_in() {
        for url in ["s3://b", "gs://b", "az://b"] {
            let config = config(url, &[("AWS_ACCESS_KEY_ID", "id"), ("AZURE_STORAGE_ACCOUNT_KEY", "\n")]);
            assert_eq!(config.check_credentials().unwrap_err().reason, Reason::StoreAccessDenied);
            assert_eq!(StoreConfig { workload_identity: true, ..config }.check_credentials(), Ok(()));
        }
    }

    #[test]
    fn flags_override_variables() {
        let config = StoreConfig {
            region: Some("flag".to_owned()),
            virtual_hosted: true,
            sse: Some("aws:kms".to_owned()),
            sse_kms_key_id: Some("key".to_owned()),
            ..config(
                "s3://b",
                &[("AWS_REGION", "variable"), ("AWS_BUCKET", "other"), ("AWS_ROLE_ARN", "role\n")],
            )
        };
        let builder = config.s3(ClientOptions::new(), Quirks::default());
        let values = [
            "region",
            "bucket",
            "role_arn",
            "aws_endpoint_url_s3",
            "server_side_encryption",
            "sse_kms_key_id",
        ]
        .map(|key| builder.get_config_value(&key.parse().unwrap()).unwrap());
        assert_eq!(values, ["flag", "b", "role", "http://b.localhost:1", "aws:kms", "key"]);
    }

    #[test]
    fn a_virtual_hosted_endpoint_has_the_bucket_once() {
        for (endpoint, expected) in [
            ("https://s3.test:9000/", "https://db.s3.test:9000"),
            ("https://db.s3.test:9000/", "https://db.s3.test:9000"),
            ("https://db-store.test", "https://db.db-store.test"),
            ("http://db:9000", "http://db.db:9000"),
        ] {
            assert_eq!(virtual_hosted_endpoint(endpoint, "db"), expected);
        }
    }

    #[test]
    fn only_amazon_gets_checksums_from_the_start() {
        for (endpoint, variables, expected) in [
            (None, &[][..], Some("sha256")),
            (Some("https://s3.eu-west-1.amazonaws.com:443/"), &[], Some("sha256")),
            (Some("https://s3.test"), &[], None),
            (None, &[("AWS_ENDPOINT_URL", "https://s3.test")], None),
            (Some("https://s3.test"), &[("AWS_CHECKSUM_ALGORITHM", "crc64nvme")], Some("crc64nvme")),
        ] {
            let config = StoreConfig { endpoint: endpoint.map(Into::into), ..config("s3://b", variables) };
            let builder = config.s3(ClientOptions::new(), config.initial_quirks());
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::Checksum).as_deref(), expected);
        }
    }

    #[test]
    fn invalid_settings_are_named() {
        let text = |text: &str| Some(text.to_owned());
        for (config, expected) in [
            (StoreConfig { sse: text("AES256"), ..config("gs://b", &[]) }, "--sse does not apply"),
            (StoreConfig { sse: text("yes"), ..config("s3://b", &[]) }, "--sse=yes"),
            (StoreConfig { sse_kms_key_id: text("key"), ..config("s3://b", &[]) }, "--sse-kms-key-id"),
            (StoreConfig { region: text("eu west"), ..config("s3://b", &[]) }, "--store-region"),
            (config("s3://b", &[("AWS_SESSION_TOKEN", "a\nb")]), "AWS_SESSION_TOKEN"),
        ] {
            assert!(config.validate().unwrap_err().starts_with(expected), "{expected}");
        }
    }

    #[test]
    fn errors_omit_secrets() {
        let config = config("s3://b", &[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "hunter2")]);
        let cause = object_store::Error::Generic { store: "S3", source: "403 Forbidden: hunter2".into() };
        let error = config.open().unwrap().error("list", "backups", &cause);
        assert!(error.message.ends_with("403 Forbidden: <redacted>"), "{error}");
    }
}
