//! Reads the operator's requests from the API server's audit log.

use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::Value;

pub struct AuditLog(BufReader<File>);

pub struct Request {
    pub verb: String,
    resource: String,
    uri: String,
    /// The Pod that sent it, or empty if the operator is not in a Pod.
    pub pod: String,
}

impl AuditLog {
    /// Opens the log in the state directory of the test Kubernetes.
    pub fn open(state: &Path) -> Result<Self> {
        let path = state.join("log/audit.log");
        Ok(Self(BufReader::new(File::open(&path).with_context(|| format!("open {}", path.display()))?)))
    }

    /// Skips the requests so far.
    pub fn follow(mut self) -> Result<Self> {
        self.0.seek(SeekFrom::End(0))?;
        Ok(self)
    }

    /// Returns the requests that were completed since the last call.
    pub fn new_requests(&mut self) -> Result<Vec<Request>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let requests = (&mut self.0).lines().map(|line| {
            let event: Value = serde_json::from_str(&line?)?;
            Ok(Request {
                verb: text(&event["verb"]),
                resource: text(&event["objectRef"]["resource"]),
                uri: text(&event["requestURI"]),
                pod: text(&event["user"]["extra"]["authentication.kubernetes.io/pod-name"][0]),
            })
        });
        requests.collect()
    }
}

impl Request {
    pub fn is_write(&self) -> bool {
        !["get", "list", "watch"].contains(&self.verb.as_str())
    }

    /// Returns whether an operator with nothing to do sends this request.
    pub fn is_routine(&self) -> bool {
        self.verb == "watch" || self.resource == "leases"
    }
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {}", self.pod, self.verb, self.uri)
    }
}
