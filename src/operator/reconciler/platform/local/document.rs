//! The file that people edit. It is read again whenever its text has changed; what cannot be
//! carried out is told and leaves the cluster as it is.

use std::path::{Path, PathBuf};

use kvorum_api::{KvorumCluster, KvorumClusterSpec, KvorumClusterStatus};
use kvorum_core::yaml::{self, InvalidBytes};
use kvorum_planner::validate::{Invalid, document_with_status, empty_protections};

/// The watched document.
pub(super) struct Document {
    path: PathBuf,
    seen: Option<String>,
    /// What is wrong with it now.
    pub(super) problem: Option<String>,
}

impl Document {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), seen: None, problem: None }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the text differs from the one that was last read.
    pub(super) fn changed(&self) -> bool {
        yaml::read_file(&self.path, InvalidBytes::Replace).ok() != self.seen
    }

    /// Reads it, as a change of `old`.
    ///
    /// # Errors
    /// Everything that is wrong with it.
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
        let read = yaml::read_file(&self.path, InvalidBytes::Replace);
        self.seen = read.as_ref().ok().cloned();
        let text = read.map_err(|error| Invalid(vec![format!("cannot read the file: {error}")]))?;
        let cluster = document_with_status(&text, old.map(|(_, spec)| spec), status)?;
        let empty = empty_protections(&text);
        if !empty.is_empty() {
            return Err(Invalid(empty));
        }
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        match old {
            Some((held, _)) if held != name => Err(Invalid(vec![format!(
                "metadata.name is {name}: this directory contains cluster {held}; revert the name, or \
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
