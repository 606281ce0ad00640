//! Decodes a cluster from JSON. This generates much code, so it is not in the planner, which even dev builds optimize.

use crate::KvorumCluster;

impl KvorumCluster {
    /// Decodes a cluster. The error starts with the path of the invalid field.
    #[doc(hidden)]
    pub fn from_json(value: serde_json::Value) -> Result<Self, String> {
        serde_path_to_error::deserialize(value).map_err(|error| error.to_string())
    }
}
