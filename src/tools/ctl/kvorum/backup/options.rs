//! Validates the flags of the `backup` commands.

use std::num::NonZeroUsize;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use kvorum_backup::{
    Bump, DrillOptions, Freshness, Identities, Keys, RestoreOptions, RestoreSource, Retention, SaveOptions,
    Selection, StoreConfig, Target,
};
use kvorum_core::transfer::{
    FailureReason, OWNER_VARIABLE, Risk, SUCCESSOR_VARIABLE, StoreUrl, TransferError, check_name,
    check_object_path,
};
use kvorum_core::units::describe_ambiguous_minutes;
use kvorum_snapshot::Checksum;

use crate::base::flags::Flags;
use crate::base::stderr::warn;
use crate::base::text::lossy;

type Result<T> = std::result::Result<T, TransferError>;

/// Leaves three quarters of the revisions for later use.
const BUMP_MAX: i64 = 1 << 61;

pub(super) fn invalid(message: impl std::fmt::Display) -> TransferError {
    FailureReason::InvalidArgument.error(message)
}

fn out_of_range(flags: &Flags, flag: &str, advice: &str) -> TransferError {
    invalid(format!("--{flag}={}: use {advice}", flags.display(flag)))
}

pub(super) fn required<'a>(flags: &'a Flags, flag: &str) -> Result<&'a str> {
    flags.non_empty(flag).ok_or_else(|| invalid(format!("--{flag} is required")))
}

pub(crate) fn store(flags: &Flags) -> Result<StoreConfig> {
    let url = flags.non_empty("store").ok_or_else(|| {
        invalid("--store is required; set it or ETCDCTL_STORE to a URL such as s3://my-bucket/db".to_owned())
    })?;
    let text = |flag| flags.non_empty(flag).map(str::to_owned);
    let variables = std::env::vars_os();
    Ok(StoreConfig {
        url: store_url(url).map_err(|problem| invalid(format!("--store: {problem}")))?,
        endpoint: text("store-endpoint"),
        region: text("store-region"),
        account: text("store-account"),
        ca_file: text("store-cacert").map(Into::into),
        virtual_hosted: flags.bool("store-virtual-hosted"),
        sse: text("sse"),
        sse_kms_key_id: text("sse-kms-key-id"),
        workload_identity: flags.bool("store-workload-identity"),
        timeout: match flags.has("result-file")
            && flags.changed("result-file")
            && !flags.changed("store-timeout")
        {
            true => crate::kvorum::first_contact::TIMEOUT,
            false => flags.duration("store-timeout"),
        },
        environment: variables
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect(),
        keys: Keys::for_reading(identities(flags)?),
    })
}

/// Accepts a URL or a path. `backups/db` is refused, because it may be a bucket without its scheme.
fn store_url(text: &str) -> std::result::Result<StoreUrl, String> {
    let mut parts = Path::new(text).components().peekable();
    let mut path = match parts.peek() {
        Some(Component::RootDir) => PathBuf::new(),
        Some(Component::CurDir | Component::ParentDir) => std::env::current_dir()
            .map_err(|error| format!("cannot read the working directory: {error}; use an absolute path"))?,
        _ if text.contains("://") => return text.parse(),
        _ => {
            return text
                .parse::<StoreUrl>()
                .map_err(|problem| format!("{problem}. Start a relative path with ./"));
        }
    };
    // The working directory has no symbolic links, so `..` removes its last part.
    while let Some(part) = parts.next_if(|part| matches!(part, Component::CurDir | Component::ParentDir)) {
        if part == Component::ParentDir {
            path.pop();
        }
    }
    path.extend(parts);
    let absolute = path.to_str().ok_or_else(|| format!("{path:?} is not UTF-8; use another directory"))?;
    format!("file://{absolute}").parse()
}

fn identities(flags: &Flags) -> Result<Identities> {
    Identities::read(flags.repeated("identity-file"))
}

/// Returns the store of a command that writes, and a warning about its keys.
pub(super) fn store_for_writing(flags: &Flags) -> Result<(StoreConfig, Option<String>)> {
    // An unset shell variable must not turn encryption off, or drop a recipient.
    if flags.repeated("encrypt-to").iter().any(String::is_empty) {
        return Err(invalid("--encrypt-to is empty; set an age public key, or remove the flag"));
    }
    let (config, digest_key_file) = (store(flags)?, flags.changed("digest-key-file"));
    let digest_key_file = digest_key_file.then(|| Path::new(flags.text("digest-key-file")));
    let mut recipients = flags.repeated("encrypt-to").to_vec();
    for path in flags.repeated("recipients-file") {
        recipients.extend(Keys::read_recipients(path)?);
    }
    let (keys, warning) = Keys::for_writing(&recipients, digest_key_file)?;
    let key_flag = digest_key_file
        .map(|_| "digest-key-file")
        .or(flags.repeated("identity-file").first().map(|_| "identity-file"));
    let stores_plaintext = !(keys.encrypts() || flags.has("adopt") && flags.bool("adopt"));
    let plaintext = key_flag
        .filter(|_| stores_plaintext)
        .map(|flag| format!("--{flag} does not encrypt, so this command stores plaintext; add --encrypt-to"));
    Ok((StoreConfig { keys, ..config }, warning.or(plaintext)))
}

/// An empty value is an error, so that an unset shell variable does not select the default.
pub(super) fn name(flags: &Flags, flag: &str) -> Result<Option<String>> {
    if flags.changed(flag) {
        check_name(flags.text(flag)).map_err(|problem| invalid(format!("--{flag}: {problem}")))?;
    }
    Ok(flags.non_empty(flag).map(str::to_owned))
}

pub(super) fn name_arg(flags: &Flags) -> Option<String> {
    flags.args.first().map(|name| lossy(name))
}

/// Returns the backup that the argument or `--backup` names.
pub(super) fn backup_name(flags: &Flags) -> Result<Option<String>> {
    match (name_arg(flags), name(flags, "backup")?) {
        (Some(_), Some(_)) => Err(invalid("set only one of the argument NAME and --backup")),
        (argument, flag) => Ok(argument.or(flag)),
    }
}

pub(super) fn check_args(flags: &Flags, count_max: usize) -> Result<()> {
    match flags.args.get(count_max) {
        Some(arg) => Err(invalid(format!("unexpected argument {:?}; see --help", lossy(arg)))),
        None => Ok(()),
    }
}

pub(super) fn required_schedule(flags: &Flags) -> Result<String> {
    name(flags, "schedule")?.ok_or_else(|| invalid("--schedule is required for retention and archiving"))
}

pub(super) fn retention(flags: &Flags) -> Result<Option<Retention>> {
    if !flags.changed("keep-last") && !flags.changed("keep-within") {
        return Ok(None);
    }
    let keep_last = if flags.changed("keep-last") { flags.int("keep-last") } else { 1 };
    let keep_last = usize::try_from(keep_last).ok().and_then(NonZeroUsize::new);
    let keep_last = keep_last.ok_or_else(|| out_of_range(flags, "keep-last", "1 or more"))?;
    let keep_within = flags.duration("keep-within");
    if flags.changed("keep-within") && keep_within.is_zero() {
        return Err(invalid("--keep-within must be positive, such as 7d"));
    }
    Ok(Some(Retention { schedule: required_schedule(flags)?, keep_last, keep_within }))
}

/// Fails if `--keep-within` may mean months. Such a retention must delete nothing.
pub(super) fn check_retention_unit(flags: &Flags) -> Result<()> {
    let typed = flags.typed("keep-within");
    let Some(problem) = describe_ambiguous_minutes("--keep-within", typed) else { return Ok(()) };
    let minutes = format!("{}in", typed.trim());
    let months = format!("{}o", typed.trim());
    Err(invalid(format!("nothing was pruned, because {problem}. For minutes, use {minutes}"))
        .answered_by(format!("--keep-within={months}"))
        .answered_by(format!("--keep-within={minutes}")))
}

pub(super) fn flush_interval(flags: &Flags) -> Result<Duration> {
    Some(flags.duration("flush-interval"))
        .filter(|interval| (Duration::from_millis(100)..=Duration::from_hours(1)).contains(interval))
        .ok_or_else(|| out_of_range(flags, "flush-interval", "100ms to 1h"))
}

pub(super) fn selection(flags: &Flags, backup: Option<String>) -> Result<Selection> {
    let target = match (flags.changed("to-revision"), flags.changed("to-time")) {
        (false, false) => Target::Latest,
        (true, true) => return Err(invalid("set only one of --to-revision and --to-time")),
        (true, false) if flags.int("to-revision") > 0 => Target::Revision(flags.int("to-revision")),
        (true, false) => return Err(out_of_range(flags, "to-revision", "1 or more")),
        (false, true) => {
            Target::Time(crate::base::time::read_target(flags.text("to-time")).map_err(invalid)?)
        }
    };
    Ok(Selection { target, ..scope(flags, backup)? })
}

/// Returns the selection of a command that takes no target.
pub(crate) fn scope(flags: &Flags, backup: Option<String>) -> Result<Selection> {
    Ok(Selection {
        backup,
        history: history(flags)?,
        schedule: name(flags, "schedule")?,
        target: Target::Latest,
    })
}

pub(crate) fn history(flags: &Flags) -> Result<Option<String>> {
    let id = flags.text("history");
    if flags.changed("history") && (id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        return Err(out_of_range(
            flags,
            "history",
            "the 16 hexadecimal digits that `kvorumctl backup list` shows",
        ));
    }
    Ok(flags.non_empty("history").map(str::to_ascii_lowercase))
}

pub(crate) fn scratch_dir(flags: &Flags) -> PathBuf {
    flags.non_empty("scratch-dir").map_or_else(std::env::temp_dir, Into::into)
}

pub(super) fn owner() -> Option<String> {
    std::env::var(OWNER_VARIABLE).ok()
}

pub(super) fn save(flags: &Flags) -> Result<SaveOptions> {
    if flags.bool("adopt") && !flags.changed("name") {
        return Err(invalid("--adopt needs the --name of an existing backup"));
    }
    Ok(SaveOptions {
        retention: retention(flags)?,
        name: name(flags, "name")?,
        schedule: name(flags, "schedule")?,
        request_id: name(flags, "id")?,
        adopt: flags.bool("adopt"),
        for_auth_change: false,
        owner: owner(),
        accepted: crate::kvorum::accept::read(flags, &[Risk::Plaintext])?,
        warn: Some(warn),
        scratch_dir: scratch_dir(flags),
    })
}

pub(super) fn restore(flags: &Flags) -> Result<RestoreOptions> {
    let revisions = |flag| {
        let value = Some(flags.int(flag)).filter(|value| (0..=BUMP_MAX).contains(value));
        value.ok_or_else(|| out_of_range(flags, flag, &format!("0 to {BUMP_MAX}")))
    };
    let bump = match (flags.changed("bump-revision"), flags.bool("lower-revisions")) {
(true, true) => return Err(invalid("set only one of --bump-revision and --lower-revisions")),
(false, true) if flags.bool("clients-will-restart") => Bump::Lower,
(false, true) => return Err(FailureReason::ConfirmationRequired.error(
                "--lower-revisions gives the cluster and its keys lower revisions than clients have seen. Fencing \
                 tokens fall, and a client that is not restarted misses events. To confirm, add --clients-will-restart",
).answered_by("--clients-will-restart")),
_ if flags.bool("clients-will-restart") => return Err(invalid("--clients-will-restart applies only to --lower-revisions")),
(true, false) => Bump::By(revisions("bump-revision")?),
(false, false) => Bump::Clock,
};
    let above_revision = revisions("above-revision")?;
    if bump == Bump::By(0) && above_revision > 0 {
        return Err(invalid("--above-revision needs a bump; remove it or --bump-revision=0"));
    }
    Ok(RestoreOptions {
        own_identities: std::env::var(SUCCESSOR_VARIABLE)
            .unwrap_or_default()
            .split_terminator(',')
            .map(String::from)
            .collect(),
        source: restore_source(flags)?,
        role: role(flags)?,
        accepted: crate::kvorum::accept::read(flags, &Risk::OF_RESTORE)?,
        bump,
        above_revision,
        // Of the service credentials, only the operator's can restore.
        is_operator: flags.non_empty("credential-file").is_some(),
        scratch_dir: scratch_dir(flags),
    })
}

pub(super) fn role(flags: &Flags) -> Result<Option<kvorum_backup::Role>> {
    match (flags.bool("replace"), flags.bool("copy")) {
        (true, true) => Err(invalid("set only one of --replace and --copy")),
        (true, false) => Ok(Some(kvorum_backup::Role::Replacement)),
        (false, is_copy) => Ok(is_copy.then_some(kvorum_backup::Role::Copy)),
    }
}

fn restore_source(flags: &Flags) -> Result<RestoreSource> {
    if let Some(name) = name_arg(flags) {
        check_name(&name).map_err(|problem| {
            invalid(format!("the backup name {problem}; to restore a file, use --snapshot"))
        })?;
        if flags.changed("snapshot") {
            return Err(invalid("set only one of the argument NAME and --snapshot"));
        }
    }
    let skips_hash = flags.bool("skip-hash-check");
    if !flags.changed("snapshot") {
        if skips_hash {
            return Err(invalid("--skip-hash-check applies only to --snapshot"));
        }
        let selection = selection(flags, backup_name(flags)?)?;
        return Ok(RestoreSource::Backups { store: store(flags)?, selection });
    }
    if let Some(flag) = ["backup", "history", "schedule", "to-revision", "to-time"]
        .into_iter()
        .find(|flag| flags.changed(flag))
    {
        return Err(invalid(format!("set only one of --snapshot and --{flag}")));
    }
    let path = required(flags, "snapshot")?.to_owned();
    let store = flags.changed("store").then(|| store(flags)).transpose()?;
    if store.is_some() {
        check_object_path(&path)
            .map_err(|problem| invalid(format!("--snapshot is relative to --store: {problem}")))?;
    }
    // The file may be a pipe, which can be read only once.
    let identities = if store.is_some() { Identities::default() } else { identities(flags)? };
    Ok(RestoreSource::Snapshot {
        store,
        identities,
        path,
        checksum: if skips_hash { Checksum::Ignore } else { Checksum::Require },
    })
}

pub(super) fn drill(flags: &Flags) -> Result<DrillOptions> {
    Ok(DrillOptions {
        freshness: freshness(flags)?,
        store: store(flags)?,
        schedule: name(flags, "schedule")?,
        check_archive: !flags.bool("skip-archive-check"),
        server_binary: server_binary(flags)?,
        scratch_dir: scratch_dir(flags),
    })
}

fn freshness(flags: &Flags) -> Result<Freshness> {
    let max_age = flags.changed("max-age").then(|| flags.duration("max-age"));
    let min_revision = flags.changed("min-revision").then(|| flags.int("min-revision"));
    match (max_age, min_revision) {
        (None, None) => Ok(Freshness::Current(flags.duration("archive-wait"))),
        (Some(Duration::ZERO), _) => Err(invalid("--max-age must be positive, such as 26h")),
        (_, Some(..=0)) => Err(out_of_range(flags, "min-revision", "1 or more")),
        _ if flags.changed("archive-wait") => Err(invalid(
            "--archive-wait is for an archive, and --max-age and --min-revision are not; remove one",
        )),
        _ => Ok(Freshness::Behind { max_age, min_revision }),
    }
}

/// Returns an absolute path, because the member has another working directory and no `PATH`.
fn server_binary(flags: &Flags) -> Result<PathBuf> {
    let found = match flags.non_empty("server-binary") {
        Some(path) => Some(PathBuf::from(path)),
        None => {
            let beside = std::env::current_exe().ok().map(|own| own.with_file_name("kvorum"));
            let path = std::env::var_os("PATH").unwrap_or_default();
            let in_path = std::env::split_paths(&path).filter(|directory| directory.is_absolute());
            beside
                .into_iter()
                .chain(in_path.map(|directory| directory.join("kvorum")))
                .find(|file| file.is_file())
        }
    };
    let found = found.ok_or_else(|| invalid("cannot find the kvorum program; set --server-binary"))?;
    found.canonicalize().map_err(|error| {
        invalid(format!("--server-binary={}: {error}; name the kvorum program", found.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::tests::session;

    #[test]
    fn unclear_restores_are_refused() {
        for (flags, expected) in [
            ("--to-time=2026-03-01T14:30:00", "with an offset"),
            ("--to-time=", "--to-time"),
            ("--to-revision=0", "--to-revision=0"),
            ("--to-revision=1 --to-time=2026-03-01T14:30:00Z", "only one"),
            ("--backup=", "--backup"),
            ("a --backup=b", "only one"),
            ("a --snapshot=b", "only one"),
            ("./a.db", "use --snapshot"),
            ("--copy --replace", "only one"),
            ("--history=", "--history"),
            ("--history=abc", "16 hexadecimal digits"),
            ("--snapshot=a --backup=b", "only one"),
            ("--snapshot=../a", "relative to --store"),
            ("--lower-revisions --bump-revision=5", "only one"),
            ("--clients-will-restart", "only to --lower-revisions"),
            ("--skip-hash-check", "only to --snapshot"),
            ("--bump-revision=-1", "--bump-revision=-1"),
            ("--above-revision=-1", "--above-revision=-1"),
            ("--above-revision=5 --bump-revision=0", "needs a bump"),
        ] {
            let error =
                restore(&session(&format!("backup restore --store=file:///b {flags}")).flags).err().unwrap();
            assert!(error.message.contains(expected), "{flags}: {error}");
        }
    }

    #[test]
    fn a_store_can_be_a_path() {
        let here = std::env::current_dir().unwrap();
        for (text, path) in
            [("./a/", here.join("a")), ("../a", here.with_file_name("a")), ("/a/b", PathBuf::from("/a/b"))]
        {
            assert_eq!(store_url(text).unwrap().to_string(), format!("file://{}", path.display()));
        }
        assert!(store_url("bucket/db").unwrap_err().contains("with ./"));
    }

    #[test]
    fn a_backup_is_named_by_an_argument_or_a_flag() {
        for command in ["restore", "verify", "fetch", "delete"] {
            for words in ["a", "--backup=a"] {
                let flags = session(&format!("backup {command} {words}")).flags;
                assert_eq!(backup_name(&flags).unwrap().as_deref(), Some("a"));
            }
        }
    }

    #[test]
    fn retention_needs_a_schedule_and_positive_limits() {
        let parse = |flags| retention(&session(&format!("backup save {flags}")).flags);
        for flags in ["--keep-last=2", "--schedule=s --keep-last=0", "--schedule=s --keep-within=-1h"] {
            assert!(parse(flags).is_err(), "{flags}");
        }
        assert!(parse("--schedule=s").unwrap().is_none());
        assert_eq!(parse("--schedule=s --keep-within=1h").unwrap().unwrap().keep_last.get(), 1);
    }
}
