//! `kvorumctl backup`: the command line of the `kvorum-backup` crate.
//!
//! `store` and `options` have the flags that several commands share, and `run` reports each command's result.

mod drill;
mod inspect;
mod manage;
pub(crate) mod options;
pub(crate) mod output;
mod restore;
pub(crate) mod run;
mod save;
pub(crate) mod store;
mod variables;

use self::run::GroupOptions;
use crate::base::command::{Command, group};
use crate::base::options::flags_of;

pub(crate) fn command() -> Command {
    let subcommands = [save::save_command()]
        .into_iter()
        .chain(inspect::commands())
        .chain(manage::commands())
        .chain([save::archive_command(), restore::command(), drill::command()]);
    group("backup", "Backs up to and restores from object storage", subcommands)
        .flags(flags_of::<GroupOptions>())
        .details(
            "Credentials come from the environment:\n  \
         s3://  AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY\n  \
         gs://  GOOGLE_SERVICE_ACCOUNT_KEY or GOOGLE_APPLICATION_CREDENTIALS\n  \
         az://  AZURE_STORAGE_ACCOUNT_NAME, with AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN",
        )
}
