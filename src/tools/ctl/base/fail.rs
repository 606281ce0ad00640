//! How a command ends when it does not succeed: exit code and last line on standard error, as etcdctl has them.

use kvorum_client::{Code, Error};
use kvorum_core::transfer::{FailureReason, TransferError};

use crate::base::command_line::CommandLine;
use crate::base::stderr::log_line;

/// Exit codes that scripts test for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The call or the command failed.
    Failed,
    /// The client could not be made.
    BadConnection,
    /// Text read from standard input cannot be understood.
    InvalidInput,
    /// A flag has a value that is not supported.
    BadFeature,
    /// A watch or a snapshot transfer ended early.
    Interrupted,
    /// A backup is stored, but a restore would refuse it.
    Suspect,
    /// A backup is stored, but the role of its cluster is open.
    Undeclared,
    /// A backup is stored, but the retention has failed.
    NotPruned,
    /// Arguments are wrong or missing.
    BadArgs,
    /// The command run by `lock` exited with this code.
    Child(u8),
}

impl Exit {
    pub(crate) fn code(self) -> u8 {
        match self {
            Exit::Failed => 1,
            Exit::BadConnection => 2,
            Exit::InvalidInput => 3,
            Exit::BadFeature => 4,
            Exit::Interrupted => 5,
            // The packaged kvorum-backup.service lists these three, so that it does not take the backup again.
            Exit::Suspect => 10,
            Exit::Undeclared => 11,
            Exit::NotPruned => 12,
            Exit::BadArgs => 128,
            Exit::Child(code) => code,
        }
    }
}

/// The end of a command that did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub exit: Exit,
    /// Whole lines for standard error; empty when everything was said already.
    pub text: String,
    /// Alternative flags, each of which lets the refused command go on.
    pub answers: Vec<String>,
}

impl Failure {
    /// The usual last line.
    pub(crate) fn new(exit: Exit, text: impl std::fmt::Display) -> Failure {
        Failure { text: format!("Error: {text}\n"), ..Failure::silent(exit) }
    }

    /// Adds a flag that lets the command go on. The output then ends with the user's command line and that flag.
    pub(crate) fn answered_by(mut self, flag: impl Into<String>) -> Failure {
        self.answers.push(flag.into());
        self
    }

    /// Replaces the answers with their whole commands.
    pub(crate) fn with_commands(self, line: &CommandLine) -> Failure {
        Failure { text: self.text + &line.describe_answers(&self.answers), ..Failure::silent(self.exit) }
    }

    pub(crate) fn bad_args(text: impl std::fmt::Display) -> Failure {
        Failure::new(Exit::BadArgs, text)
    }

    pub(crate) fn failed(text: impl std::fmt::Display) -> Failure {
        Failure::new(Exit::Failed, text)
    }

    pub(crate) fn bad_connection(error: Error) -> Failure {
        Failure::from(error).with_exit(Exit::BadConnection)
    }

    pub(crate) fn with_exit(self, exit: Exit) -> Failure {
        Failure { exit, ..self }
    }

    /// Returns the last line without its `Error: ` prefix.
    pub(crate) fn message(&self) -> &str {
        self.text.lines().last().unwrap_or_default().trim_start_matches("Error: ")
    }

    pub(crate) fn silent(exit: Exit) -> Failure {
        Failure { exit, text: String::new(), answers: Vec::new() }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let exit = match error {
            Error::BadEndpoint { .. } => Exit::BadArgs,
            Error::NoEndpoint => Exit::BadConnection,
            _ => Exit::Failed,
        };
        let mut failure = Failure::new(exit, describe(&error));
        // "context deadline exceeded" hides the cause, such as an untrusted certificate.
        if let Error::Deadline { last: Some(cause), .. } = &error {
            failure.text.insert_str(0, &log_line("warn", "call failed", &[("error", &cause.to_string())]));
        }
        // A plaintext HTTP/2 client reads a TLS alert as an oversized frame.
        if failure.text.contains("frame with invalid size") {
            let hint = "the endpoint may use TLS; try an https:// endpoint with --cacert";
            failure.text.insert_str(0, &log_line("warn", hint, &[]));
        }
        failure
    }
}

impl From<TransferError> for Failure {
    fn from(error: TransferError) -> Failure {
        let exit = match error.reason {
            FailureReason::InvalidArgument => Exit::BadArgs,
            FailureReason::Interrupted => Exit::Interrupted,
            _ => Exit::Failed,
        };
        error.answers.into_iter().fold(Failure::new(exit, error.message), Failure::answered_by)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::new(Exit::Failed, error)
    }
}

/// The error in the words of other etcd clients: etcd's own errors are their text alone, others carry their code.
pub(crate) fn describe(error: &Error) -> String {
    match error {
        Error::NoEndpoint => "etcdclient: no available endpoints".to_owned(),
        Error::Deadline { .. } => "context deadline exceeded".to_owned(),
        Error::TooLarge { size, limit } => status(
            Code::ResourceExhausted,
            &format!("trying to send message larger than max ({size} vs. {limit})"),
        ),
        Error::Answered { text, .. } if is_etcd_text(text) => text.clone(),
        Error::Answered { code: Code::DeadlineExceeded, .. } => "context deadline exceeded".to_owned(),
        Error::Answered { code, text, .. } => status(*code, text),
        Error::BadEndpoint { .. } | Error::Unreachable { .. } | Error::Http { .. } => error.to_string(),
    }
}

/// Formats an OS error as Go does, such as `no such file or directory`.
pub(crate) fn describe_io(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map(|(reason, _)| reason.to_lowercase()).unwrap_or(text)
}

fn status(code: Code, text: &str) -> String {
    let name = match code {
        Code::Cancelled => "Canceled".to_owned(),
        code => format!("{code:?}"),
    };
    format!("rpc error: code = {name} desc = {text}")
}

/// Clients know etcd's errors by their text. Those that a server passes on from its inside, though they begin
/// alike, are not among them.
fn is_etcd_text(text: &str) -> bool {
    text.starts_with("etcdserver: ") && !UNKNOWN_TO_CLIENTS.contains(&text)
}

const UNKNOWN_TO_CLIENTS: [&str; 1] = ["etcdserver: not enough started members"];
