//! Recognizes refusals, and takes the commands out of their messages. No I/O.

use serde_json::Value;

use super::action::{Answer, Refusal};
use crate::scenes::{condition, text};

/// Returns the refusal in the standard error of kubectl or Helm, with its message.
pub(super) fn of_api_server(error: &str) -> Option<(Refusal, &str)> {
    // Helm 4 first logs the message with its quotes escaped.
    let (_, message) = error.rsplit_once("denied request: ")?;
    let phrases = [
        ("this update omits", Refusal::OmissionRejected),
        ("spec.disable still lists it", Refusal::StillDisabled),
        ("selects another point", Refusal::PointEdited),
    ];
    phrases.into_iter().find(|(phrase, _)| message.contains(phrase)).map(|(_, refusal)| (refusal, message))
}

/// Returns the refusal in a cluster's status, with the message of its next step.
pub(super) fn of_operator(cluster: &Value) -> Option<(Refusal, String)> {
    let message = text(&cluster["status"]["nextStep"]["message"]);
    let refusal = match condition(cluster, "Ready")["reason"].as_str()? {
        "ProtectionOmitted" => Refusal::OmissionHeld,
        "BackupsExist" => Refusal::HistoryFound,
        "NewerBackupExists" => Refusal::NewerBackup,
        "RestorePointDiffers" => Refusal::OtherPoint,
        "DataLost" | "CopiedVolumes" => Refusal::DataLost,
        _ => return None,
    };
    Some((refusal, message))
}

/// Returns the command that `message` prints for `answer`.
pub(super) fn command_for(answer: Answer, message: &str) -> Option<String> {
    let phrase = match answer {
        Answer::Revert => return None,
        Answer::Confirm => "kvorum.dev/confirm=",
        Answer::Disable | Answer::Enable => "\"disable\"",
        Answer::Restore => "restore",
        Answer::StartEmpty => "acknowledgedHistories",
        Answer::RestoreInPlace => "--in-place",
        Answer::KeepVolumes => "ifAvailable",
        Answer::DiscardVolumes => "confirm-empty",
    };
    let command = commands(message).into_iter().find(|command| command.contains(phrase))?;
    // The flag stands for typing the cluster's name at the plugin's prompt.
    let has_prompt = command.starts_with("kubectl kvorum ") && !command.contains("--yes");
    Some(if has_prompt { format!("{command} --yes") } else { command.to_owned() })
}

/// Returns the command that `message` prints for a rollback that Helm 3 takes for applied.
pub(super) fn helm_command(message: &str) -> Option<&str> {
    message.split('`').find(|part| part.starts_with("helm rollback "))
}

/// Returns the kubectl commands in a message. Each ends where a reader would stop copying.
fn commands(message: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    let mut rest = message;
    while let Some(start) = rest.find("kubectl ") {
        let command = &rest[start..];
        let mut is_quoted = false;
        let end = command.char_indices().find(|(index, character)| {
            is_quoted ^= *character == '\'';
            !is_quoted
                && ["`", "\n", ", ", "; ", ". ", " ("].iter().any(|end| command[*index..].starts_with(end))
        });
        let (command, after) = command.split_at(end.map_or(command.len(), |(index, _)| index));
        commands.push(command);
        rest = after;
    }
    commands
}
