//! The role of a history, and the document in which `backup declare` repeats it for Kvorum 0.7.

use serde::{Deserialize, Serialize};

use super::layout::HISTORIES;

const SUFFIX: &str = ".role.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    Replacement,
    Copy,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replacement => "replacement",
            Self::Copy => "copy",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Declaration {
    pub history: String,
    pub role: Role,
    /// The histories that it replaces or copies. Readers derive them again.
    #[serde(default)]
    pub of: Vec<String>,
}

impl Declaration {
    pub(crate) fn path(history: &str) -> String {
        format!("{HISTORIES}/{history}{SUFFIX}")
    }

    pub(crate) fn history_of(path: &str) -> Option<&str> {
        path.rsplit('/').next()?.strip_suffix(SUFFIX)
    }
}
