//! `get`, `put`, `del`, `compaction`: flags become a request, the answer is printed.
//!
//! The requests are made by plain functions, for `txn` reads the same words from its lines.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use kvorum_proto::etcdserverpb as pb;
use pb::range_request::{SortOrder, SortTarget};

use crate::base::fail::{Exit, Failure};
use crate::base::flags::Flags;
use crate::base::keys::{ZERO, prefix_end};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::text::{self, lossy};

/// How long a range deletion waits for second thoughts.
const SECOND_THOUGHTS: Duration = Duration::from_secs(2);

pub(super) async fn get(mut session: Session) -> Result<(), Failure> {
    let request = range_request(&session.flags)?;
    let (client, mut printer) = session.connect().await?;
    let answer = if session.flags.bool("stream") {
        client.range_stream(&request).await?
    } else {
        client.range(&request).await?
    };
    if request.count_only && printer.format != Format::Fields {
        return Err(Failure::bad_args("--count-only is only for `--write-out=fields`"));
    }
    if session.flags.bool("print-value-only") {
        if printer.format != Format::Simple {
            return Err(Failure::bad_args("print-value-only is only for `--write-out=simple`"));
        }
        printer.value_only = true;
    }
    print(printer.get(&answer)?)
}

pub(super) async fn put(mut session: Session) -> Result<(), Failure> {
    let typing = crate::base::waiting::pause();
    let request = put_request(&session.flags, &mut std::io::stdin())?;
    drop(typing);
    let (client, printer) = session.connect().await?;
    print(printer.put(&client.put(&request).await?)?)
}

pub(super) async fn delete(mut session: Session) -> Result<(), Failure> {
    let request = delete_request(&session.flags)?;
    check_range(&session.flags, session.is_etcdctl()).map_err(|refusal| refusal.answered_by("--range"))?;
    let (client, printer) = session.connect().await?;
    print(printer.delete(&client.delete_range(&request).await?)?)
}

pub(super) async fn compact(mut session: Session) -> Result<(), Failure> {
    let [revision] = session.args() else {
        return Err(Failure::bad_args("compaction command needs 1 argument"));
    };
    let revision =
        text::parse_int(&lossy(revision), 10).map_err(|error| Failure::new(Exit::Failed, error))?;
    let request = pb::CompactionRequest { revision, physical: session.flags.bool("physical") };
    let (client, _) = session.connect().await?;
    client.compact(&request).await?;
    print(format!("compacted revision {revision}\n"))
}

pub(super) fn range_request(flags: &Flags) -> Result<pb::RangeRequest, Failure> {
    if flags.args.is_empty() {
        return Err(Failure::bad_args(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    }
    if flags.bool("prefix") && flags.bool("from-key") {
        return Err(prefix_or_from_key());
    }
    if flags.bool("keys-only") && flags.bool("count-only") {
        return Err(Failure::bad_args(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    let serializable = is_serializable(flags.text("consistency"))?;
    let (key, range_end) = key_range(flags)?;
    let (sort_target, sort_order) = sorting(flags)?;
    Ok(pb::RangeRequest {
        key,
        range_end,
        limit: flags.int("limit"),
        revision: flags.int("rev").max(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: flags.bool("keys-only"),
        count_only: flags.bool("count-only"),
        min_create_revision: flags.int("min-create-rev").max(0),
        max_create_revision: upper_bound(flags, "max-create-rev", "min-create-rev", "CreateRev")?,
        min_mod_revision: flags.int("min-mod-rev").max(0),
        max_mod_revision: upper_bound(flags, "max-mod-rev", "min-mod-rev", "ModRev")?,
    })
}

pub(super) fn put_request(flags: &Flags, stdin: &mut dyn Read) -> Result<pb::PutRequest, Failure> {
    const NEEDS: &str = "put command needs 1 argument and input from stdin or 2 arguments";
    let ignore_value = flags.bool("ignore-value");
    let key = flags.args.first().ok_or_else(|| Failure::bad_args(NEEDS))?;
    let value = match flags.args.get(1) {
        Some(_) if ignore_value => {
            return Err(Failure::bad_args("put command needs only 1 argument when 'ignore-value' is set"));
        }
        Some(value) => value.clone(),
        None if ignore_value => Vec::new(),
        None => {
            let mut value = Vec::new();
            stdin.read_to_end(&mut value).map_err(|_| Failure::bad_args(NEEDS))?;
            if value.is_empty() {
                return Err(Failure::bad_args(NEEDS));
            }
            value
        }
    };
    let lease = text::parse_int(flags.text("lease"), 16)
        .map_err(|error| Failure::bad_args(format!("bad lease ID ({error}), expecting ID in Hex")))?;
    Ok(pb::PutRequest {
        key: Bytes::from(key.clone()),
        value: value.into(),
        lease,
        prev_kv: flags.bool("prev-kv"),
        ignore_value,
        ignore_lease: flags.bool("ignore-lease"),
    })
}

/// `del a b` looks like the deletion of two keys, but deletes a range. Without `--range`, kvorumctl refuses it. etcdctl
/// warns and waits, which blocks the thread.
#[expect(clippy::disallowed_methods, reason = "a person is given these seconds to interrupt")]
pub(super) fn check_range(flags: &Flags, is_etcdctl: bool) -> Result<(), Failure> {
    let (first, end) = match flags.args.as_slice() {
        [first, end] if !flags.bool("range") => (text::quote(first), text::quote(end)),
        _ => return Ok(()),
    };
    if !is_etcdctl {
        return Err(Failure::bad_args(format!(
            "del with two arguments deletes every key from {first} up to {end}; nothing was deleted. To delete two \
             keys, use one del for each. To delete that range, add --range"
        )));
    }
    say(&format!(
        "Warning: Keys between {first} and {end} will be deleted. Please interrupt the command within next 2 seconds to \
         cancel. You can provide `--range` flag to avoid the delay.\n"
    ));
    std::thread::sleep(SECOND_THOUGHTS);
    Ok(())
}

pub(super) fn delete_request(flags: &Flags) -> Result<pb::DeleteRangeRequest, Failure> {
    if flags.args.is_empty() || flags.args.len() > 2 {
        return Err(Failure::bad_args(
            "del command needs one argument as key and an optional argument as range_end",
        ));
    }
    if flags.bool("prefix") && flags.bool("from-key") {
        return Err(prefix_or_from_key());
    }
    let (key, range_end) = key_range(flags)?;
    Ok(pb::DeleteRangeRequest { key, range_end, prev_kv: flags.bool("prev-kv") })
}

/// `l` or `s`.
pub(crate) fn is_serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "s" => Ok(true),
        "l" => Ok(false),
        other => Err(Failure::new(
            Exit::BadFeature,
            format!("unknown consistency flag {}", text::quote(other.as_bytes())),
        )),
    }
}

/// Returns the key and range end that select a prefix. The empty prefix selects all keys.
pub(super) fn prefix_range(prefix: &[u8]) -> (Bytes, Bytes) {
    (Bytes::copy_from_slice(if prefix.is_empty() { ZERO } else { prefix }), prefix_end(prefix).into())
}

pub(super) fn prefix_request(prefix: &[u8], limit: i64) -> pb::RangeRequest {
    let (key, range_end) = prefix_range(prefix);
    pb::RangeRequest { key, range_end, limit, ..Default::default() }
}

fn key_range(flags: &Flags) -> Result<(Bytes, Bytes), Failure> {
    let (prefix, from_key) = (flags.bool("prefix"), flags.bool("from-key"));
    let key = flags.args.first().cloned().unwrap_or_default();
    let end = match flags.args.get(1) {
        Some(_) if prefix || from_key => {
            return Err(Failure::bad_args(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            ));
        }
        Some(end) => end.clone(),
        None if from_key => ZERO.to_vec(),
        None if prefix => prefix_end(&key),
        None => Vec::new(),
    };
    let key = if key.is_empty() && (prefix || from_key) { ZERO.to_vec() } else { key };
    Ok((key.into(), end.into()))
}

fn sorting(flags: &Flags) -> Result<(SortTarget, SortOrder), Failure> {
    let bad = |what: &str, word: &str| Failure::new(Exit::BadFeature, format!("bad sort {what} {word}"));
    let (order, target) = (flags.text("order"), flags.text("sort-by"));
    let order = match order.to_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" => SortOrder::None,
        _ => return Err(bad("order", order)),
    };
    let target = match target.to_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(bad("target", target)),
    };
    // Keys come in order anyway; asking for it would make a server fetch all of them first.
    let order = if (target, order) == (SortTarget::Key, SortOrder::Ascend) { SortOrder::None } else { order };
    Ok((target, order))
}

fn upper_bound(flags: &Flags, max: &str, min: &str, what: &str) -> Result<i64, Failure> {
    let (max, min) = (flags.int(max), flags.int(min));
    if max > 0 && min > max {
        return Err(Failure::new(Exit::BadFeature, format!("getMin{what}(={min}) > getMax{what}(={max})")));
    }
    Ok(max.max(0))
}

fn prefix_or_from_key() -> Failure {
    Failure::bad_args("`--prefix` and `--from-key` cannot be set at the same time, choose one")
}
