//! Builds the commands that the output suggests, with the flags that select this run's cluster and store.

use kvorum_undo::Deletion;

use crate::base::flags::Flags;
use crate::base::text::shell_word;
use crate::kvorum::backup::store::StoreOptions;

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

/// Has the flags to repeat. Those from variables are left out, because a flag conflicts with its variable.
pub(super) struct Advice {
    undo_command: String,
    connection: String,
    store: String,
    history: String,
    /// The connection to `--dest-endpoints`, if the command writes there.
    destination: Option<String>,
}

impl Advice {
    /// It must be called before the variables are applied. `plugin` is the plugin's undo command, which finds the
    /// connection and the store by itself.
    pub(super) fn read(flags: &Flags, plugin: Option<&str>, is_other_cluster: bool) -> Self {
        let repeat_own =
            |names: &str| if plugin.is_some() { String::new() } else { repeat(flags, "", names) };
        Self {
            undo_command: plugin.unwrap_or("kvorumctl undo").to_owned(),
            connection: repeat_own(CONNECTION_FLAGS),
            store: repeat_own(&(Vec::from_iter(StoreOptions::names()).join(" ") + " schedule")),
            history: repeat(flags, "", "history"),
            destination: is_other_cluster.then(|| repeat(flags, "dest-", CONNECTION_FLAGS)),
        }
    }

    pub(super) fn is_other_cluster(&self) -> bool {
        self.destination.is_some()
    }

    /// Returns an undo in the cluster that this command writes to, or else reads.
    pub(super) fn suggest_undo(&self, prefix: &[u8], flags: &str) -> String {
        let (command, repeated) = match &self.destination {
            Some(destination) => ("kvorumctl undo", destination.clone()),
            None => (self.undo_command.as_str(), format!("{}{}", self.connection, self.store)),
        };
        match (shell_word(prefix), prefix.starts_with(b"-")) {
            (prefix, true) => format!("{command} {flags}{repeated} -- {prefix}"),
            (prefix, false) => format!("{command} {prefix} {flags}{repeated}"),
        }
    }

    /// Returns the undo that creates the keys of one deletion, and changes nothing else.
    pub(super) fn suggest_recovery(
        &self,
        Deletion { revisions, keys, prefix, before, namespace, is_superseded, .. }: &Deletion,
    ) -> String {
        if let Some(name) = namespace {
            let point = if *is_superseded { format!(" --to-revision {before}") } else { String::new() };
            return self.suggest_undo(
                prefix,
                &format!("--kubernetes-namespace {}{point}{}", shell_word(name.as_bytes()), self.history),
            );
        }
        let last = revisions.last;
        let mut flags = format!("--to-revision {before} --until-revision {last} --only-deleted");
        flags.extend((*keys == 1).then_some(" --prefix=false"));
        self.suggest_undo(prefix, &(flags + &self.history))
    }

    /// Returns another command for the cluster that this one writes to.
    pub(super) fn suggest(&self, command: &str) -> String {
        if let Some(destination) = &self.destination {
            return format!("kvorumctl {command}{destination}");
        }
        match self.undo_command.strip_prefix("kubectl kvorum undo ") {
            Some(arguments) => {
                let cluster = arguments.split(' ').take_while(|word| !word.starts_with("--"));
                format!("kubectl kvorum ctl {} -- {command}", Vec::from_iter(cluster).join(" "))
            }
            None => format!("kvorumctl {command}{}", self.connection),
        }
    }
}
