//! The test kit: real servers as child processes, and checks of what their clients see.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use kvorum_testkit::cluster::{Cluster, ClusterConfig};
//! use kvorum_testkit::context::kvorum_test;
//! use kvorum_testkit::load::Load;
//! use kvorum_testkit::wait::WAIT_TIMEOUT;
//!
//! kvorum_test(Duration::from_secs(60), async |ctx| {
//!     let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
//!     let load = Load::start(&cluster, 4);
//!     cluster.members[0].kill();
//!     load.wait_for_writes(50, WAIT_TIMEOUT).await;
//!     load.verify(&mut cluster).await;
//! });
//! ```
//!
//! Two rules keep a test dependable on a machine that may stall for seconds:
//!
//! - An action returns when its effect is visible. A killed process is gone, a paused one has stopped, and a started
//!   cluster serves. For anything else, wait for the condition with [`wait::until`].
//! - A test never fails because something was slow. Give a limit on elapsed time to
//!   [`context::TestContext::measure`], which only the timing benchmark enforces.

pub mod address;
pub mod audit;
pub mod balancer;
pub mod call;
pub mod clocks;
pub mod cluster;
pub mod context;
pub mod edit;
pub mod gateway;
pub mod go_clients;
pub mod history;
pub mod load;
pub mod local;
pub mod member;
pub mod network;
pub mod page;
pub mod process;
pub mod programs;
pub mod proxy;
pub mod report;
pub mod stalls;
pub mod tools;
pub mod trace;
pub mod wait;
