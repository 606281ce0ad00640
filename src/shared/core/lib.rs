//! Types and rules that the server, the operator and the tools share.

pub mod types;
pub mod feature;
pub mod reason;
pub mod clock;
pub mod dial;
#[doc(hidden)]
pub mod hints;
#[doc(hidden)]
pub mod number;
#[doc(hidden)]
pub mod yaml;
pub mod flags;
pub mod membership;
#[doc(hidden)]
pub mod read_time;
pub mod recovery;
#[doc(hidden)]
pub mod space;
#[doc(hidden)]
pub mod tenant;
#[doc(hidden)]
pub mod transfer;
