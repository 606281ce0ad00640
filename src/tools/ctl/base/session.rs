//! One invocation of a command: its arguments, flags and `ETCDCTL_` variables.

use std::sync::{Arc, OnceLock};

use kvorum_client::Client;
use kvorum_undo::Connect;

use crate::base::command_line::CommandLine;
use crate::base::fail::{Exit, Failure};
use crate::base::flags::Flags;
use crate::base::globals::{self, Environment, Globals};
use crate::base::print::Printer;
use crate::base::runtime::block_on;
use crate::base::stderr::{log_line, say};
use crate::base::waiting::Notice;
use crate::base::{options, srv};

/// Variables that stand for the arguments of `watch`.
pub(crate) const WATCH_KEY: &str = "ETCDCTL_WATCH_KEY";
pub(crate) const WATCH_RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

/// A store that another process reads.
pub struct Remote {
    /// It is called at most once, and only if the cluster's own history does not suffice.
    pub connect: Connect,
    /// What the user typed in place of `kvorumctl undo`, for the commands that the output suggests.
    pub undo_command: String,
}

pub(crate) struct Session {
    pub program: &'static str,
    /// The name before the command's own, which is the program's at the top level.
    pub group: &'static str,
    pub command: &'static str,
    pub flags: Flags,
    /// The global and group flags. Only these can be set by variables.
    pub inherited: Vec<String>,
    pub environment: Environment,
    /// Endpoints from SRV records. If there are any, they replace `--endpoints`.
    pub endpoints: Vec<String>,
    /// The settings that the command has read. They outlive it, so that a failure can be diagnosed.
    pub connection: Arc<OnceLock<Globals>>,
    /// The store that the kubectl plugin offers.
    pub remote: Option<Box<Remote>>,
    /// What the user typed, which is the plugin's line if the plugin runs the command.
    pub line: Box<CommandLine>,
}

impl Session {
    /// Returns whether the program runs as `etcdctl` or `etcdutl`, and so must fail as they do.
    pub(crate) fn is_etcdctl(&self) -> bool {
        self.program != "kvorumctl"
    }

    /// Returns what the command shows on a terminal while it is silent.
    pub(crate) fn notice(&self) -> Notice {
        match self.command {
            _ if self.is_etcdctl() => Notice::Never,
            // These are services, or leave the terminal to the user or to another program.
            "archive" | "serve" | "relay" | "txn" => Notice::Never,
            "watch" if self.flags.bool("interactive") => Notice::Never,
            "watch" => Notice::UntilOutput("No events yet"),
            "lock" => Notice::UntilOutput("Waiting for the lock"),
            "elect" => Notice::UntilOutput("Waiting for the election"),
            "status" | "top" | "keep-alive" | "follow" | "make-mirror" => {
                Notice::UntilOutput("Waiting for the cluster")
            }
            "list" if self.group == "backup" => Notice::Always("Waiting for the backup store"),
            _ if self.group == "bench" => Notice::Always("Running the benchmark"),
            _ => Notice::Always("Still working"),
        }
    }

    /// Returns the current values of a struct's flags. Those of a group are complete once the variables are applied.
    pub(crate) fn options<T: clap::Args>(&self) -> T {
        options::read(&self.flags)
    }

    /// Returns the value of `--write-out`.
    pub(crate) fn write_out(&self) -> &str {
        self.flags.text("write-out")
    }

    pub(crate) fn args(&self) -> &[Vec<u8>] {
        &self.flags.args
    }

    /// Returns exactly `N` arguments as text, or fails with `usage`.
    pub(crate) fn text_args<const N: usize>(&self, usage: &str) -> Result<[String; N], Failure> {
        let args: Result<Vec<_>, _> = self.args().iter().map(|arg| utf8_arg(arg)).collect();
        args?.try_into().map_err(|_| Failure::bad_args(usage))
    }

    /// Looks up the SRV records of `--discovery-srv`, if it is set.
    pub(crate) fn discover_endpoints(mut self) -> Result<Session, Failure> {
        block_on(async {
            self.endpoints = srv::endpoints(&self).await?;
            Ok(())
        })?;
        Ok(self)
    }

    /// Returns a client that connects and authenticates on first use.
    pub(crate) fn open(&mut self) -> Result<(Client, Printer), Failure> {
        let (globals, printer) = self.globals()?;
        Ok((globals.client()?, printer))
    }

    /// Returns an authenticated client. Commands check their arguments first, as etcdctl does.
    pub(crate) async fn connect(&mut self) -> Result<(Client, Printer), Failure> {
        let (globals, printer) = self.globals()?;
        Ok((globals.connect().await?, printer))
    }

    /// Applies the variables and reads the connection settings, which may prompt for a password.
    pub(crate) fn globals(&mut self) -> Result<(Globals, Printer), Failure> {
        let printer = self.printer()?;
        let server_name = self.apply_default_certificates()?;
        let mut globals = Globals::read(&self.flags)?;
        globals.security.server_name = globals.security.server_name.or(server_name);
        if !self.endpoints.is_empty() {
            globals.endpoints.clone_from(&self.endpoints);
        }
        self.connection.get_or_init(|| globals.clone());
        Ok((globals, printer))
    }

    /// Takes the CA and the key pair from the `KVORUMCTL_DEFAULT_` variables, each unless a flag or an `ETCDCTL_`
    /// variable has set it. Returns the server name that belongs to the default CA, if that is used.
    fn apply_default_certificates(&mut self) -> Result<Option<String>, Failure> {
        let default = |name: &str| {
            let value = self.variable(&format!("KVORUMCTL_DEFAULT_{}", name.to_uppercase()));
            (!value.is_empty()).then(|| value.to_owned())
        };
        let groups: [&[&str]; 2] = [&["cacert"], &["cert", "key"]];
        let unset = groups.into_iter().filter(|group| !group.iter().any(|flag| self.flags.changed(flag)));
        let defaults: Vec<_> = unset.flatten().filter_map(|flag| Some((*flag, default(flag)?))).collect();
        let uses_default_ca = defaults.iter().any(|(flag, _)| *flag == "cacert");
        let server_name = if uses_default_ca { default("server_name") } else { None };
        for (flag, path) in defaults {
            self.flags.set(flag, &path).map_err(Failure::bad_args)?;
        }
        Ok(server_name)
    }

    /// Applies the variables and reads the output format. Call it only once.
    pub(crate) fn printer(&mut self) -> Result<Printer, Failure> {
        say(&self.apply_environment()?);
        if self.flags.bool("debug") {
            for flag in &self.inherited {
                say(&(redacted(&globals::variable(flag), &self.flags.display(flag)) + "\n"));
            }
        }
        let format = self.write_out().parse();
        let format = format.map_err(|()| Failure::new(Exit::BadFeature, "unsupported output format"))?;
        Ok(Printer { format, hex: self.flags.bool("hex"), value_only: false })
    }

    /// Returns a text flag, or else its variable, before the variables are applied.
    pub(crate) fn given(&self, flag: &str) -> &str {
        self.flags.non_empty(flag).unwrap_or_else(|| self.variable(&globals::variable(flag)))
    }

    pub(crate) fn variable(&self, name: &str) -> &str {
        self.environment.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// Sets flags from variables and returns warnings. A flag overrides its variable, except that etcdctl's
    /// flags conflict with theirs under the name `etcdctl`.
    fn apply_environment(&mut self) -> Result<String, Failure> {
        const CONFLICT: &str = "conflicting environment variable is shadowed by corresponding command-line flag \
                                (either unset environment variable or disable flag))";
        let mut warnings = String::new();
        for (name, value) in self.environment.iter().filter(|(name, _)| name.starts_with("ETCDCTL_")) {
            let warning = match self.inherited.iter().find(|flag| globals::variable(flag) == *name) {
                Some(flag)
                    if self.flags.changed(flag) && !(self.is_etcdctl() && globals::is_etcdctl_flag(flag)) =>
                {
                    continue;
                }
                Some(flag) if self.flags.changed(flag) => {
                    let text = log_line("fatal", CONFLICT, &[("environment-variable", name)]);
                    return Err(Failure { text, ..Failure::silent(Exit::Failed) });
                }
                Some(flag) if !value.is_empty() => match self.flags.set(flag, value) {
                    Ok(()) => continue,
                    Err(_) => "ignoring environment variable with an invalid value",
                },
                None if self.command == "watch" && (name == WATCH_KEY || name == WATCH_RANGE_END) => {
                    continue;
                }
                // Ignoring it would store plaintext.
                None if (name == "ETCDCTL_ENCRYPT_TO" || name == "ETCDCTL_RECIPIENTS_FILE")
                    && self.flags.has("encrypt-to")
                    && !self.flags.changed("encrypt-to")
                    && !self.flags.changed("recipients-file") =>
                {
                    return Err(Failure::bad_args(format!(
                        "{name} has no effect; pass the key with --encrypt-to or --recipients-file"
                    )));
                }
                // Ignoring it would make the changes that were only to be shown.
                None if name == "ETCDCTL_DRY_RUN"
                    && self.flags.has("dry-run")
                    && !self.flags.changed("dry-run")
                    && !["", "0", "false"].contains(&value.as_str()) =>
                {
                    return Err(Failure::bad_args(format!(
                        "{name} has no effect; unset it, or pass --dry-run"
                    )));
                }
                // These configure the backup commands, and stay exported in a shell that runs others.
                None if name == "ETCDCTL_STORE" || name.starts_with("ETCDCTL_STORE_") => continue,
                None if name == "ETCDCTL_IDENTITY_FILE" => continue,
                _ => "unrecognized environment variable",
            };
            warnings += &log_line("warn", warning, &[("environment-variable", &redacted(name, value))]);
        }
        Ok(warnings)
    }
}

/// Converts an argument to text. The error omits it because it may contain a password.
pub(crate) fn utf8_arg(arg: &[u8]) -> Result<String, Failure> {
    String::from_utf8(arg.to_vec())
        .map_err(|error| Failure::bad_args(format!("an argument is not valid UTF-8: {error}")))
}

/// Formats `NAME=VALUE` for standard error, without credentials.
fn redacted(name: &str, value: &str) -> String {
    let is_secret = !value.is_empty() && ["USER", "PASS", "TOKEN"].iter().any(|word| name.contains(word));
    format!("{name}={}", if is_secret { "<redacted>" } else { value })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn session(line: &str, variables: &[(&str, &str)]) -> Session {
        let environment =
            variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Session { environment, ..crate::tree::tests::session(line) }
    }

    #[test]
    fn variables_set_global_and_group_flags() {
        let variables = [
            ("ETCDCTL_CLUSTER", "true"),
            ("ETCDCTL_ENDPOINTS", "a:1,b:2"),
            ("HOME", "/root"),
            ("ETCDCTL_STORE", "s3://b"),
        ];
        let mut session = session("endpoint status", &variables);
        assert_eq!(session.apply_environment().unwrap(), "");
        assert_eq!(session.flags.list("endpoints"), ["a:1", "b:2"]);
        assert!(session.flags.bool("cluster"));
    }

    #[test]
    fn a_flag_conflicts_with_its_variable_only_under_the_name_etcdctl() {
        let mut session = session("get --endpoints=c:3", &[("ETCDCTL_ENDPOINTS", "a:1")]);
        assert_eq!(session.apply_environment().unwrap(), "");
        assert_eq!(session.flags.list("endpoints"), ["c:3"]);
        session.program = "etcdctl";
        let failure = session.apply_environment().unwrap_err();
        assert!(failure.text.contains("shadowed") && failure.text.contains("ETCDCTL_ENDPOINTS"));
    }

    #[test]
    fn default_certificates_yield_to_flags_and_variables_under_every_name() {
        let defaults = [
            ("KVORUMCTL_DEFAULT_CACERT", "ca"),
            ("KVORUMCTL_DEFAULT_CERT", "cert"),
            ("KVORUMCTL_DEFAULT_KEY", "key"),
            ("KVORUMCTL_DEFAULT_SERVER_NAME", "db-0"),
        ];
        for (line, variable, files, server_name) in [
            ("get --endpoints=a:1 --user=b:c", ("HOME", "/"), ["ca", "cert", "key"], Some("db-0")),
            ("get --cacert=mine", ("HOME", "/"), ["mine", "cert", "key"], None),
            ("get", ("ETCDCTL_CACERT", "mine"), ["mine", "cert", "key"], None),
            ("get --cert=mine", ("HOME", "/"), ["ca", "mine", ""], Some("db-0")),
        ] {
            let mut session =
                Session { program: "etcdctl", ..session(line, &[&defaults[..], &[variable]].concat()) };
            assert_eq!(session.apply_environment().unwrap(), "");
            assert_eq!(session.apply_default_certificates().unwrap().as_deref(), server_name, "{line}");
            assert_eq!(["cacert", "cert", "key"].map(|flag| session.flags.text(flag)), files, "{line}");
        }
    }

    #[test]
    fn own_flags_override_their_variables() {
        let variables = [("ETCDCTL_NAME_SERVERS", "127.0.0.2"), ("ETCDCTL_STORE", "file:///variable")];
        let mut session = session("backup list --store=file:///flag --name-servers=127.0.0.1", &variables);
        assert_eq!(session.apply_environment().unwrap(), "");
        assert_eq!(
            ["store", "name-servers"].map(|flag| session.flags.text(flag)),
            ["file:///flag", "127.0.0.1"]
        );
    }

    #[test]
    fn unusable_variables_are_reported_without_secrets() {
        let variables =
            [("ETCDCTL_API", "3"), ("ETCDCTL_COMMAND_TIMEOUT", "soon"), ("ETCDCTL_PASSWD", "secret")];
        let mut session = session("get a", &variables);
        let warnings = session.apply_environment().unwrap();
        for expected in ["ETCDCTL_API=3", "ETCDCTL_COMMAND_TIMEOUT=soon", "ETCDCTL_PASSWD=<redacted>"] {
            assert!(warnings.contains(expected), "{warnings}");
        }
        assert_eq!(session.flags.duration("command-timeout"), Duration::from_secs(5));
    }
}
