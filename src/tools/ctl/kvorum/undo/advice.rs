//! Builds the commands that the output suggests, with the flags that select this run's cluster and store.

use kvorum_undo::Deletion;

use super::Context;
use crate::base::flags::Flags;
use crate::base::text::shell_word;

/// Passwords and tokens are never printed.
const CONNECTION_FLAGS: &str = "endpoints discovery-srv discovery-srv-name insecure-discovery name-servers connect-to \
    cacert cert key insecure-transport insecure-skip-tls-verify credential-file user";

/// Repeats those of the named flags that are set with `prefix`, each after a space.
fn repeat(flags: &Flags, prefix: &str, names: &str) -> String {
    let mut words = String::new();
    for name in names.split(' ').filter(|name| flags.changed(&format!("{prefix}{name}"))) {
        for value in flags.values(&format!("{prefix}{name}")) {
            let value = value.split_once(':').filter(|_| name == "user").map_or(&*value, |(user, _)| user);
            words += &format!(" --{name}={}", shell_word(value.as_bytes()));
        }
    }
    words
}

/// The flags to repeat. Those from variables are left out, because a flag conflicts with its variable.
pub(super) struct Repeated {
    connection: String,
    store: String,
}

impl Repeated {
    /// It must be called before the variables are applied. The plugin finds the connection by itself.
    pub(super) fn read(flags: &Flags, is_plugin: bool) -> Self {
        if is_plugin {
            return Self { connection: String::new(), store: String::new() };
        }
        let store = Vec::from_iter(super::commands::store_flag_names()).join(" ") + " schedule";
        Self { connection: repeat(flags, "", CONNECTION_FLAGS), store: repeat(flags, "", &store) }
    }
}

impl Context {
    pub(super) fn is_other_cluster(&self) -> bool {
        self.flags.changed("dest-endpoints")
    }

    /// Returns an undo in the cluster that this command writes to, or else reads.
    pub(super) fn suggest_undo(&self, prefix: &[u8], flags: &str) -> String {
        let Repeated { connection, store } = &self.repeated;
        let (command, repeated) = match self.is_other_cluster() {
            true => ("kvorumctl undo", repeat(&self.flags, "dest-", CONNECTION_FLAGS)),
            false => (self.undo_command.as_str(), format!("{connection}{store}")),
        };
        match (shell_word(prefix), prefix.starts_with(b"-")) {
            (prefix, true) => format!("{command} {flags}{repeated} -- {prefix}"),
            (prefix, false) => format!("{command} {prefix} {flags}{repeated}"),
        }
    }

    /// Returns the undo that creates the keys of one deletion, and changes nothing else.
    pub(super) fn suggest_recovery(&self, Deletion { revisions, keys, prefix, .. }: &Deletion) -> String {
        let (before, last) = (revisions.first - 1, revisions.last);
        let mut flags = format!("--to-revision {before} --until-revision {last} --only-deleted");
        flags.extend((*keys == 1).then_some(" --prefix=false"));
        self.suggest_undo(prefix, &(flags + &repeat(&self.flags, "", "history")))
    }

    /// Returns another command for the cluster that this one writes to.
    pub(super) fn suggest(&self, command: &str) -> String {
        match self.undo_command.strip_prefix("kubectl kvorum undo ") {
            _ if self.is_other_cluster() => {
                format!("kvorumctl {command}{}", repeat(&self.flags, "dest-", CONNECTION_FLAGS))
            }
            Some(arguments) => {
                let cluster = arguments.split(' ').take_while(|word| !word.starts_with("--"));
                format!("kubectl kvorum ctl {} -- {command}", Vec::from_iter(cluster).join(" "))
            }
            None => format!("kvorumctl {command}{}", self.repeated.connection),
        }
    }
}
