//! Tests of the planner against a model of Kubernetes and the members. A story is the list of steps and waits that the
//! planner chooses, one per line.

mod advice;
mod begun;
mod births;
mod by_hand;
mod damaged;
mod edits;
mod evictions;
mod explore;
mod exports;
mod failed_probes;
mod failures;
mod feature_level;
mod halt;
mod hibernate;
mod large;
mod losses;
mod meddled;
mod model;
mod nodes;
mod old_members;
mod policies;
mod protections;
mod quarantine;
mod recovery;
mod rollout_events;
mod room;
mod runs;
mod stores;
mod stories;
mod sweep;
mod timing;
mod tls;
mod traces;
mod transcripts;
