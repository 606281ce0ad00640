//! The planner in stories, and against a model of the world.

mod advice;
mod begun;
mod births;
mod by_hand;
mod damaged;
mod edits;
mod explore;
mod failures;
mod feature_level;
mod halt;
mod hibernate;
mod large;
mod meddled;
mod model;
mod nodes;
mod old_members;
mod quarantine;
mod recovery;
mod rollout_events;
mod room;
mod runs;
mod stories;
mod sweep;
mod timing;
mod tls;
mod traces;
