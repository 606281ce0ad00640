//! Divides a member's memory limit. docs/reference/limits.md has its table from here.
//!
//! The data gets at least half of the limit, and the rest is for buffers. The budgets add up to more than that, because
//! they are not all full at once. The overload protection measures the memory in case they are.

use crate::tenant::format_size;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// Estimated memory of an idle connection with TLS.
pub const CONNECTION_BYTES: usize = 32 << 10;
/// Estimated memory of an open call without its messages.
pub const CALL_BYTES: usize = 8 << 10;
/// Estimated memory of a watcher in its stream, its queue and the hub, beside its keys.
pub const WATCHER_BYTES: usize = 1024;
/// Estimated memory of an operation, from its decoding to its response.
pub const ELEMENT_BYTES: usize = 512;
/// Estimated memory of a lease renewal in flight.
pub const RENEWAL_BYTES: usize = 512;

/// The size limit for a gRPC message with the default `--max-request-bytes`.
const DEFAULT_MESSAGE_BYTES_MAX: u64 = 2 * MIB;
/// A stream moves one window in each round trip. With this many, and eight more to connect and for TCP's slow start, the
/// largest message meets etcdctl's timeout of 5 s over a round trip of 250 ms.
const UPLOAD_ROUND_TRIPS_MAX: u64 = 12;

macro_rules! parts {
    ($limit:ident; $($name:ident = $bytes:expr, $holds:literal, $when_full:literal;)*) => {
        /// A budget.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Part {
            $(#[doc = $holds] $name,)*
        }

        impl Part {
            const ROWS: &[(Part, &str, &str)] = &[$((Self::$name, $holds, $when_full)),*];

            /// Returns its bytes under a memory limit.
            pub fn of(self, $limit: u64) -> u64 {
                match self { $(Self::$name => $bytes,)* }
            }
        }
    };
}

parts! {
    limit;
    Data = limit - buffer_bytes(limit), "The key index and the leases, twice while a snapshot is installed", "The NOSPACE alarm is raised at half of it";
    Connections = 2 * client_bytes(limit), "Connections", "Each new one replaces another, at most 100 a second";
    Calls = client_bytes(limit) / 4 * 3, "Open calls of each class", "A stream gets `Unavailable`, and its client retries. A short call gets `etcdserver: too many requests`";
    Watchers = client_bytes(limit), "Watchers, or fewer if their keys are long", "The stream ends with `Unavailable`. One that needs over a quarter of the budget stays, and its new watcher is cancelled";
    Elements = limit / 16, "Operations and list items of all requests", "Requests wait. A larger request is refused";
    Renewals = limit / 32, "Lease renewals in flight, beyond 8 for each stream", "The stream waits for its earlier renewals";
    Tokens = (limit / 32).min(64 * MIB), "Simple tokens, at 320 bytes each", "The longest idle token is evicted, and its client logs in again";
    Uploads = limit / 24, "gRPC messages over 16 KiB. JSON has as much, but counts three times", "Requests wait for up to 30 s";
    Unmetered = (limit / 2048).clamp(64 * KIB, u32::MAX.into()), "gRPC metadata, or one WebSocket message", "The request is refused";
    StreamWindow = stream_window(limit, DEFAULT_MESSAGE_BYTES_MAX), "The unread input of one stream, with the default `--max-request-bytes`", "The client waits";
    WaitingUploads = (limit / 8).max(12 * MIB), "The unread input of large gRPC requests that wait. JSON has as much", "`etcdserver: too many requests`";
    SocketBuffer = (limit / 8192).clamp(64 * KIB, MIB), "The unread input of one HTTP/1 connection, up to 408 KiB", "The client waits. Larger headers are refused";
    Proposals = (limit / 48).min(8 * MIB), "Proposals over 1 KiB, with what they add to the index", "Requests wait";
    WalBacklog = limit / 4, "Entries that wait for a slow WAL", "Proposals over 1 KiB get `etcdserver: too many requests`";
    WalCache = (limit / 32).min(16 * MIB), "Cached WAL entries", "Entries are read from disk";
    ValueCache = (limit / 32).min(64 * MIB), "Cached values", "Values are read or decompressed again";
    UnpackedEntries = (limit / 128).min(4 * MIB), "Decompressed entries that wait to be applied", "Entries are decompressed again";
    Events = limit / 128, "The events of one write", "Watchers read from the history";
    WatchQueues = limit / 16, "Events that watchers have not received", "Watchers read from the history";
    Responses = limit / 8, "The key lists of ranges and watches, and responses that cannot stream", "Requests wait";
    SmallResponses = limit / 32, "Responses of 4 to 64 KiB that cannot stream, until they are built", "Requests wait";
    LargeFrames = (limit / 64).min(16 * MIB), "Large pieces of responses that are being sent", "Responses are sent in pieces of 32 KiB";
    Pieces = limit / 16, "Other values over 64 KiB that are being sent", "Streams take turns";
    Gateway = limit / 16, "Messages over 64 KiB of JSON streams over HTTP/1 and of WebSockets, counted three times", "Clients that have stalled for 5 s are closed. A message that has waited 10 s, or is larger, is sent in several chunks or frames";
    SourceResponse = limit / 4, "Responses of etcd to reads during a switch, twice until they are encoded", "Reads wait. A larger response fails";
}

fn buffer_bytes(limit: u64) -> u64 {
    (limit / 2).min(limit / 4 + 256 * MIB)
}

/// HTTP/2's window is announced before any request, so it must suit the largest message.
fn stream_window(limit: u64, message_bytes_max: u64) -> u64 {
    let for_distance = message_bytes_max.div_ceil(UPLOAD_ROUND_TRIPS_MAX).min(limit / 256);
    for_distance.max(Part::SocketBuffer.of(limit)).min(MIB)
}

fn client_bytes(limit: u64) -> u64 {
    (buffer_bytes(limit) / 2).saturating_sub(16 * MIB).max(limit / 8)
}

/// Returns the size of the key index at which a member with this memory limit raises the NOSPACE alarm.
///
/// Installing a snapshot holds two indexes. If the values are in memory too, there is no allowance for that,
/// because an upgrade from 0.1 would then stop the writes of a cluster that fits its limit.
pub fn index_limit(limit: u64, values_on_disk: bool) -> u64 {
    Part::Data.of(limit) / if values_on_disk { 2 } else { 1 }
}

/// The measured memory of the process at which the overload protection acts.
#[derive(Clone, Copy, Debug)]
pub struct Overload {
    /// The allocator keeps freed memory again below this.
    pub keep_freed: u64,
    pub release_freed: u64,
    /// Clients are slowed from here while the allocator keeps freed memory, because every copy of the data adds up.
    pub slow_down_early: u64,
    pub slow_down: u64,
    pub close_connections: u64,
    /// The growth between two actions.
    pub step: u64,
}

impl Overload {
    pub fn of(limit: u64) -> Self {
        let eighth = limit / 8;
        Self {
            keep_freed: 2 * eighth,
            release_freed: 3 * eighth,
            slow_down_early: 4 * eighth,
            slow_down: 6 * eighth,
            close_connections: 7 * eighth,
            step: limit / 256,
        }
    }
}

/// The division of one memory limit, or of none.
#[derive(Clone, Copy, Debug)]
pub struct MemoryPlan(Option<u64>);

impl MemoryPlan {
    pub fn new(limit: Option<u64>) -> Self {
        Self(limit)
    }

    /// Without a limit, a part has its largest size, or one that cannot be reached.
    pub fn bytes(self, part: Part) -> usize {
        part.of(self.0.unwrap_or(u64::MAX)).try_into().unwrap_or(usize::MAX)
    }

    /// Returns `None` without a limit.
    pub fn budget(self, part: Part) -> Option<usize> {
        self.0.map(|_| self.bytes(part))
    }

    /// Returns the HTTP/2 window of a stream whose messages have up to `message_bytes_max`.
    pub fn stream_window_bytes(self, message_bytes_max: usize) -> u32 {
        stream_window(self.0.unwrap_or(u64::MAX), message_bytes_max as u64) as u32
    }

    /// Returns how many long scans may run at once. Their plans count only when they are complete.
    pub fn scans_max(self) -> usize {
        self.0.map_or(usize::MAX, |limit| (limit / (128 * MIB)).max(1) as usize)
    }

    /// Each API thread has its own heap, which no budget counts.
    pub fn api_threads_max(self) -> usize {
        self.0.map_or(usize::MAX, |limit| if limit < 256 * MIB { 1 } else { (limit / (32 * MIB)) as usize })
    }
}

/// Returns the manual's table.
pub fn markdown() -> String {
    let mut table =
        "| Budget | 128 MiB | 256 MiB | 1 GiB | 4 GiB | When it is full |\n|---|--:|--:|--:|--:|---|\n"
            .to_owned();
    for (part, holds, when_full) in Part::ROWS {
        let cells = [128, 256, 1024, 4096].map(|limit| describe(*part, part.of(limit * MIB)));
        table += &format!("| {holds} | {} | {when_full} |\n", cells.join(" | "));
    }
    table
}

fn describe(part: Part, bytes: u64) -> String {
    let item_bytes = match part {
        Part::Connections => CONNECTION_BYTES,
        Part::Calls => CALL_BYTES,
        Part::Watchers => WATCHER_BYTES,
        Part::Elements => ELEMENT_BYTES,
        Part::Renewals => RENEWAL_BYTES,
        _ => return format_size(bytes).replace(".0", ""),
    };
    let count = bytes / item_bytes as u64;
    format!("{},{:03}", count / 1000, count % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_window_grows_with_the_largest_message_as_far_as_the_limit_allows() {
        for (limit_mib, message_mib, window_kib) in [
            (32, 2, 128),
            (256, 2, 170),
            (256, 0, 64),
            (512, 6, 512),
            (512, 100, 1024),
            (128, 100, 512),
            (4096, 2, 512),
        ] {
            let window = MemoryPlan::new(Some(limit_mib * MIB)).stream_window_bytes(message_mib << 20);
            assert_eq!(window >> 10, window_kib, "{limit_mib} MiB, messages of {message_mib} MiB");
        }
        assert_eq!(MemoryPlan::new(None).stream_window_bytes(usize::MAX), 1 << 20);
    }

    #[test]
    fn the_client_budget_follows_the_sizing_table() {
        for (limit, clients) in [(32, 4), (128, 16), (256, 48), (1024, 240), (4096, 624)] {
            assert_eq!(client_bytes(limit << 20), clients << 20);
        }
    }
}
