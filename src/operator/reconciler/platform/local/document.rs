//! The manifest file. It is read again whenever its text changes. An invalid edit is reported, and leaves the cluster
//! unchanged.

use std::path::{Path, PathBuf};

use kvorum_api::{KvorumCluster, KvorumClusterSpec, KvorumClusterStatus};
use kvorum_core::text::{self, Text};
use kvorum_core::yaml;
use kvorum_planner::validate::{Invalid, document_with_status, empty_protections};

/// The watched manifest.
pub(super) struct Document {
    path: PathBuf,
    last_text: Option<String>,
    /// Why the manifest was invalid when it was last read.
    pub(super) problem: Option<String>,
}

impl Document {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), last_text: None, problem: None }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the text has changed since it was last read.
    pub(super) fn changed(&self) -> bool {
        self.read_text().ok() != self.last_text
    }

    /// Replaces invalid bytes, as kubectl does.
    fn read_text(&self) -> std::io::Result<String> {
        text::read(&self.path, yaml::FILE_BYTES_MAX).map(Text::lossy)
    }

    /// Reads the manifest, and validates it as an update of the name and spec in `old`.
    ///
    /// # Errors
    /// Returns all problems of the manifest.
    pub(super) fn read(
        &mut self,
        old: Option<(&str, &KvorumClusterSpec)>,
        status: &KvorumClusterStatus,
    ) -> Result<KvorumCluster, Invalid> {
        let cluster = self.parse(old, status);
        self.problem = cluster.as_ref().err().map(ToString::to_string);
        cluster
    }

    fn parse(
        &mut self,
        old: Option<(&str, &KvorumClusterSpec)>,
        status: &KvorumClusterStatus,
    ) -> Result<KvorumCluster, Invalid> {
        let read = self.read_text();
        self.last_text = read.as_ref().ok().cloned();
        let text = read.map_err(|error| Invalid(vec![format!("cannot read the file: {error}")]))?;
        let cluster = document_with_status(&text, old.map(|(_, spec)| spec), status)?;
        let empty = empty_protections(&text);
        if !empty.is_empty() {
            return Err(Invalid(empty));
        }
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        match old {
            Some((old_name, _)) if old_name != name => Err(Invalid(vec![format!(
                "metadata.name is {name}: this directory contains cluster {old_name}; revert the name, or \
                 use another --dir"
            )])),
            _ => Ok(cluster),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protection_without_a_value_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let head = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {name: db}\nspec:";
        for (line, is_refused) in [("auth:", true), ("tls: null", true), ("tls: {}", false)] {
            std::fs::write(&file, format!("{head}\n  {line}\n")).unwrap();
            let read = Document::new(file.path()).read(None, &KvorumClusterStatus::default());
            assert_eq!(
                read.err().map(|error| error.to_string().contains("has no value")),
                is_refused.then_some(true)
            );
        }
    }
}
