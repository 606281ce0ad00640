//! Fault injection on real server processes.
//!
//! `make test-long PART=availability` runs [`availability`], which has one test for each known failure mode.
//! `make test-long PART=memory` runs [`memory`] and [`disk_full`], which exhaust cgroups and volumes.
//! `make test-long PART=power-cuts` runs [`power_cut`], which shuts file systems down under the members.
//! `make test-long PART=faults` runs [`seeded`], which combines faults at random, and the tests of its checkers.

mod availability;
mod disk;
mod disk_full;
mod leases;
mod memory;
mod power_cut;
mod schedule;
mod seeded;
mod space;
mod testbed;
mod workload;
