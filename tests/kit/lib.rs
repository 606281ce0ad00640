//! What the test binaries share: real servers as processes of their own, and the means to judge them.
//!
//! A test is a [`bench::story`]: it gets a [`bench::Bench`] with a folder of its own, starts
//! [`member::Member`]s or a whole [`cluster::Cluster`] on addresses of its own, and is bounded in time.
//! Whatever happens, its processes end and its folder goes; when it fails, the last log lines of every
//! member are shown. [`load`] writes and reads all the while, and [`history`] judges what it was told.
//! The machine may stall for seconds at any moment: [`wait`] and [`call`] are how a story bears that.

pub(crate) mod address;
pub(crate) mod bench;
pub(crate) mod call;
pub(crate) mod clocks;
pub(crate) mod cluster;
pub(crate) mod edit;
pub(crate) mod gateway;
pub(crate) mod history;
pub(crate) mod load;
pub(crate) mod member;
pub(crate) mod page;
pub(crate) mod process;
pub(crate) mod programs;
pub(crate) mod stalls;
pub(crate) mod tools;
pub(crate) mod trace;
pub(crate) mod wait;
