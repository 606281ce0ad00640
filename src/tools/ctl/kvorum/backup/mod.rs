//! `kvorumctl backup`: the command line of the `kvorum-backup` crate.

pub(crate) mod commands;
pub(crate) mod options;
pub(crate) mod output;

use kvorum_backup::{
    ArchiveEvent, Archiver, DeleteOptions, Monitor, PruneOptions, RestoreSource, Selection, Target,
};
use kvorum_client::Client;
use kvorum_core::transfer::{Risk, TransferError};
use serde::Serialize;

use crate::base::fail::{Exit, Failure};
use crate::base::interrupt::Interrupt;
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::base::stdout::print;
use crate::kvorum::{accept, transfer};
use output::progress;

pub(super) async fn save(session: Session) -> Result<(), Failure> {
    run(session, 0, output::saved, async |session| {
        let (client, flags) = (client(session)?, &session.flags);
        let mut request = options::save(flags)?;
        let ambiguity = options::check_retention_unit(flags).err();
        if ambiguity.is_some() {
            request.retention = None;
        }
        let (store, warning) = options::store_for_writing(flags)?;
        warn(warning.as_slice());
        let store = if request.adopt { store.open()? } else { store.create()? };
        // An adoption reads only the store, and its cluster may not exist yet.
        if !request.adopt {
            crate::kvorum::first_contact::wait(session).await;
        }
        let mut saved = kvorum_backup::save(&client, &store, request, &progress()).await?;
        saved.result.prune_error = ambiguity.or(saved.result.prune_error);
        warn(&saved.warnings);
        output::warn_of_roles(saved.result.unrelated.iter().flat_map(|report| &report.open_role), flags);
        Ok(saved)
    })
    .await
}

pub(super) async fn list(session: Session) -> Result<(), Failure> {
    run(session, 0, output::listing, async |session| {
        session.printer()?;
        let (flags, selection) = (&session.flags, options::scope(&session.flags, None)?);
        let store = options::store(flags)?.open()?;
        let listing = kvorum_backup::list(&store, &selection, &options::scratch_dir(flags)).await?;
        let own_roles = listing.histories.iter().filter_map(|history| {
            history.open_role.as_ref().filter(|role| role.history == history.summary.id)
        });
        output::warn_of_roles(own_roles, flags);
        Ok(listing)
    })
    .await
}

pub(super) async fn verify(session: Session) -> Result<(), Failure> {
    run(session, 1, output::verified, async |session| {
        session.printer()?;
        let selection = options::selection(&session.flags, options::backup_name(&session.flags)?)?;
        let (store, scratch) =
            (options::store(&session.flags)?.open()?, options::scratch_dir(&session.flags));
        let accepted = accept::read(&session.flags, &Risk::OF_RESTORE)?;
        let verified = kvorum_backup::verify(&store, &selection, &accepted, &scratch, &progress()).await?;
        warn(&verified.warnings);
        output::warn_of_question(verified.question.as_deref());
        verified.access.iter().for_each(|note| say(&output::access(note)));
        Ok(verified)
    })
    .await
}

pub(super) async fn require_encryption(session: Session) -> Result<(), Failure> {
    run(session, 0, output::policy, async |session| {
        session.printer()?;
        let (store, is_required) = (options::store(&session.flags)?, !session.flags.bool("off"));
        let store = if is_required { store.create()? } else { store.open()? };
        kvorum_backup::require_encryption(&store, is_required).await
    })
    .await
}

pub(super) async fn fetch(session: Session) -> Result<(), Failure> {
    run(session, 1, output::fetched, async |session| {
        session.printer()?;
        let flags = &session.flags;
        let selection = options::scope(flags, options::backup_name(flags)?)?;
        let (path, store) = (options::required(flags, "output")?, options::store(flags)?.open()?);
        let accepted = accept::read(flags, &[Risk::OldAccess])?;
        let (backup, warning) =
            kvorum_backup::fetch(&store, &selection, &accepted, path.as_ref(), &progress()).await?;
        warn(warning.as_slice());
        Ok(backup)
    })
    .await
}

pub(super) async fn prune(session: Session) -> Result<(), Failure> {
    let dry_run = session.flags.bool("dry-run");
    let work = async |session: &mut Session| {
        session.printer()?;
        let retention = options::retention(&session.flags)?;
        let retention =
            retention.ok_or_else(|| options::invalid("set --keep-last, --keep-within or both"))?;
        options::check_retention_unit(&session.flags)?;
        let (history, scratch_dir) =
            (options::history(&session.flags)?, options::scratch_dir(&session.flags));
        let request = PruneOptions { retention, history, dry_run, scratch_dir };
        let pruned = kvorum_backup::prune(&options::store(&session.flags)?.open()?, &request).await?;
        output::warn_of_roles(&pruned.unrelated.open_role, &session.flags);
        Ok(output::Pruned::new(pruned, dry_run))
    };
    run(session, 0, output::pruned, work).await
}

pub(super) async fn delete(session: Session) -> Result<(), Failure> {
    run(session, 1, output::pruned, async |session| {
        session.printer()?;
        let (flags, dry_run) = (&session.flags, session.flags.bool("dry-run"));
        let name = options::backup_name(flags)?.filter(|name| !name.is_empty());
        let name = &name
            .ok_or_else(|| options::invalid("name the backup; `kvorumctl backup list` shows the names"))?;
        let (store, scratch_dir) = (options::store(flags)?.open()?, &options::scratch_dir(flags));
        let request = DeleteOptions { name, force: flags.bool("force"), dry_run, scratch_dir };
        let (pruned, losses) = kvorum_backup::delete_backup(&store, &request).await?;
        Ok(output::Pruned { losses, ..output::Pruned::new(pruned, dry_run) })
    })
    .await
}

pub(super) async fn delete_history(session: Session) -> Result<(), Failure> {
    run(session, 1, output::pruned, async |session| {
        session.printer()?;
        let (flags, dry_run) = (&session.flags, session.flags.bool("dry-run"));
        let id = options::name_arg(flags).filter(|id| !id.is_empty());
        let id =
            id.ok_or_else(|| options::invalid("name the history; `kvorumctl backup list` shows the IDs"))?;
        let (store, scratch) = (options::store(flags)?.open()?, options::scratch_dir(flags));
        let accepted = accept::read(flags, &[Risk::OnlyHistory, Risk::ActiveHistory])?;
        let pruned = kvorum_backup::delete_history(&store, &id, &accepted, dry_run, &scratch).await?;
        Ok(output::Pruned::new(pruned, dry_run))
    })
    .await
}

pub(super) async fn declare(session: Session) -> Result<(), Failure> {
    run(session, 1, output::declared, async |session| {
        session.printer()?;
        let flags = &session.flags;
        let id = options::name_arg(flags)
            .ok_or_else(|| options::invalid("name the history; `kvorumctl backup list` shows the IDs"))?;
        let role = options::role(flags)?.ok_or_else(|| options::invalid("set --replace or --copy"))?;
        kvorum_backup::declare(&options::store(flags)?.open()?, &id, role, &options::scratch_dir(flags)).await
    })
    .await
}

pub(super) async fn restore(session: Session) -> Result<(), Failure> {
    let mut line = (*session.line).clone();
    let work = async |session: &mut Session| {
        let client = client(session)?;
        crate::kvorum::first_contact::wait(session).await;
        let request = options::restore(&session.flags)?;
        // A relative time would select another point when the command runs again.
        if let RestoreSource::Backups { selection: Selection { target: Target::Time(time), .. }, .. } =
            &request.source
        {
            line = line.and(&format!("--to-time={time}"));
        }
        let restored = kvorum_backup::restore(&client, &request, &progress()).await?;
        warn(&restored.warnings);
        restored.access.iter().for_each(|note| say(&output::restored_access(note, &line)));
        Ok(restored)
    };
    let result = run(session, 1, output::restored, work).await;
    result.map_err(|failure| failure.with_commands(&line))
}

pub(super) async fn drill(session: Session) -> Result<(), Failure> {
    run(session, 0, output::drilled, async |session| {
        let client = client(session)?;
        crate::kvorum::first_contact::wait(session).await;
        let drilled = kvorum_backup::drill(&client, &options::drill(&session.flags)?, &progress()).await;
        let drilled = drilled?;
        warn(&drilled.warnings);
        output::warn_of_question(drilled.result.question.as_deref());
        Ok(drilled)
    })
    .await
}

/// A signal is the normal way to end this command.
pub(super) async fn archive(mut session: Session) -> Result<(), Failure> {
    let mut interrupt = Interrupt::catch()?;
    let work = async {
        let (client, flags) = (client(&mut session)?, &session.flags);
        options::check_args(flags, 0)?;
        let monitor = Monitor::new(output::log_archive_event);
        let (store, warning) = options::store_for_writing(flags)?;
        warning.iter().for_each(|warning| output::log_archive_event(ArchiveEvent::Warning(warning)));
        let encrypted = store.keys.encrypts();
        let archiver = Archiver {
            client,
            schedule: options::required_schedule(flags)?,
            flush_interval: options::flush_interval(flags)?,
            accepted: accept::read(flags, &[Risk::Plaintext])?,
            owner: options::owner(),
            store: store.create()?,
            scratch_dir: options::scratch_dir(flags),
            monitor: monitor.clone(),
        };
        let status = move || output::Archiving { status: monitor.status(), encrypted };
        transfer::serve_status(flags.text("status-listen"), status.clone()).await?;
        archiver.run(interrupt.wait()).await?;
        Ok(status())
    };
    let result = work.await;
    transfer::report(session.given("result-file"), result).map(drop)
}

/// Also applies the `ETCDCTL_` variables. Commands without a client call [`Session::printer`] for that.
fn client(session: &mut Session) -> Result<Client, Failure> {
    Ok(session.open()?.0)
}

/// Runs a command and prints its result as JSON or with `describe`.
async fn run<T: Serialize>(
    mut session: Session,
    args_max: usize,
    describe: fn(&T) -> String,
    work: impl AsyncFnOnce(&mut Session) -> Result<T, TransferError>,
) -> Result<(), Failure> {
    if matches!(session.flags.text("write-out").parse(), Ok(Format::Fields | Format::Protobuf)) {
        return Err(Failure::new(Exit::BadFeature, "unsupported output format; use simple, table or json"));
    }
    let result_file = session.given("result-file").to_owned();
    let work = async {
        options::check_args(&session.flags, args_max)?;
        let result = work(&mut session).await;
        result.map_err(|error| TransferError {
            message: output::with_store(&error.message, &session.flags),
            ..error
        })
    };
    let result = transfer::run(&result_file, work).await?;
    match session.flags.text("write-out").parse() {
        Ok(Format::Json) => print(serde_json::to_string(&result).map_err(Failure::failed)? + "\n"),
        _ => print(describe(&result)),
    }
}
