//! Validates store URLs, endpoints and names. Callers put the flag or field in front of an error.

use std::fmt;
use std::str::FromStr;

const NAME_BYTES_MAX: usize = 253;
/// Leaves space for the store's own paths within the 1,024 bytes of an S3 key.
const PATH_BYTES_MAX: usize = 700;
const URL_FORMS: &str =
    "use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    S3,
    Gcs,
    Azure,
    File,
}

impl Provider {
    pub fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gs",
            Self::Azure => "az",
            Self::File => "file",
        }
    }
}

/// The location of one cluster's backups. The path is literal: it is not percent-decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreUrl {
    pub provider: Provider,
    /// The bucket or container. Empty for a directory.
    pub bucket: String,
    /// The prefix or directory, without a leading or trailing slash.
    pub prefix: String,
}

impl FromStr for StoreUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        if scheme != "file" {
            check_no_credentials(text)?;
        }
        let provider = [Provider::S3, Provider::Gcs, Provider::Azure, Provider::File]
            .into_iter()
            .find(|provider| provider.scheme() == scheme)
            .ok_or_else(|| format!("{text:?} is not a store URL; {URL_FORMS}"))?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        match provider {
            Provider::File if rest.starts_with('/') => {}
            Provider::File => return Err(format!("{text:?} has no absolute path; use file:///DIRECTORY")),
            _ => check_name(bucket).map_err(|problem| format!("the bucket {problem}"))?,
        }
        let prefix = prefix.trim_end_matches('/');
        if !prefix.is_empty() {
            check_object_path(prefix)?;
        }
        Ok(Self { provider, bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.provider.scheme(), self.bucket, self.prefix)
    }
}

/// Checks the name of a backup or a schedule. Every Kubernetes resource name passes.
pub fn check_name(name: &str) -> Result<(), String> {
    if name.len() <= NAME_BYTES_MAX
        && name.starts_with(|char: char| char.is_ascii_alphanumeric())
        && name.chars().all(|char| char.is_ascii_alphanumeric() || "._-".contains(char))
    {
        return Ok(());
    }
    Err(format!(
        "{name:?} must have 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-', and start with a letter or digit"
    ))
}

/// Checks a path that must stay within a store.
pub fn check_object_path(path: &str) -> Result<(), String> {
    if path.len() > PATH_BYTES_MAX {
        return Err(format!("the path has {} bytes; use at most {PATH_BYTES_MAX}", path.len()));
    }
    if path.split('/').any(|part| matches!(part, "" | "." | "..") || part.contains(char::is_control)) {
        return Err(format!(
            "the path {path:?} must not have empty, '.' or '..' parts or control characters"
        ));
    }
    Ok(())
}

/// Checks the URL of an object storage service.
pub fn check_endpoint(endpoint: &str) -> Result<(), String> {
    check_no_credentials(endpoint)?;
    let is_plain = endpoint.chars().all(|char| char.is_ascii_alphanumeric() || "-._~:/[]".contains(char));
    let is_http = endpoint.starts_with("http://") || endpoint.starts_with("https://");
    if is_plain && is_http && url::Url::parse(endpoint).is_ok() {
        return Ok(());
    }
    Err(format!("{endpoint:?} must be an http or https URL, such as https://s3.example.com:9000"))
}

/// The error omits the URL because it may contain a secret.
fn check_no_credentials(url: &str) -> Result<(), String> {
    if url.contains(['@', '?']) {
        return Err("the URL must not contain '@' or '?'; set credentials and options separately".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalized() {
        for (text, expected) in [
            ("s3://bucket", "s3://bucket/"),
            ("gs://bucket/a b/%2e/", "gs://bucket/a b/%2e"),
            ("az://container/db", "az://container/db"),
            ("file:///home/a@b/", "file:///home/a@b"),
        ] {
            assert_eq!(text.parse::<StoreUrl>().unwrap().to_string(), expected);
        }
    }

    #[test]
    fn invalid_urls_are_refused_without_their_secrets() {
        let secrets = ["s3://id:hunter/2@b", "https://id:hunter@b", "az://c?sig=hunter"];
        for text in
            ["", "b/p", "s3://", "s3://b/../p", "s3://b//p", "file://", "file://d"].iter().chain(&secrets)
        {
            assert!(!text.parse::<StoreUrl>().unwrap_err().contains("hunter"));
            assert!(!check_endpoint(text).unwrap_err().contains("hunter"));
        }
    }
}
