//! Framed connections between members, over TCP or a Unix socket, with or without TLS.
//!
//! Each kind of traffic has its own connection, called a *link*. So a heartbeat never queues behind entries, and
//! entries never queue behind a snapshot.
//!
//! | Link | Dialed by | Carries |
//! |---|---|---|
//! | control | Every member, always | Heartbeats, votes, read indexes, membership changes, lease renewals, pings |
//! | forward | A follower | Proposals |
//! | append | The leader | Entries |
//! | snapshot | The leader, when needed | One checkpoint |
//! | repair | Any member, when needed | Records, the whole state, or the files of a build |
//!
//! ```text
//! dialer:   PREFACE, Hello (cluster ID, both member IDs, link, epoch, feature levels, peer URLs, process)
//! acceptor: Greeting (accepted or why not, feature levels, process ID)
//! then:     requests from the dialer, and responses from the acceptor
//! ```

pub(crate) mod accept;
pub(crate) mod address;
pub(crate) mod control;
pub(crate) mod dial;
pub(crate) mod direct;
pub(crate) mod fitness_message;
pub(crate) mod forward;
pub(crate) mod frame;
pub(crate) mod fuzz;
pub(crate) mod leaderships;
pub(crate) mod lease_message;
pub(crate) mod move_message;
pub(crate) mod message;
pub(crate) mod part_link;
pub(crate) mod peer;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod probes;
pub(crate) mod repair_message;
pub(crate) mod reports;
pub(crate) mod resolver;
pub(crate) mod twin;
mod welcome;
