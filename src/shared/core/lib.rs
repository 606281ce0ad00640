//! Types and rules that the server, the operator and the tools share.

pub mod types;
pub mod feature;
pub mod reason;
pub mod clock;
pub mod dial;
pub mod duration;
pub mod hints;
pub mod host_url;
pub mod number;
pub mod text;
pub mod units;
pub mod yaml;
pub mod membership;
pub mod read_time;
pub mod recovery;
pub mod space;
pub mod tenant;
pub mod transfer;
pub mod verdict;
