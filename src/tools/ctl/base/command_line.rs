//! The user's command line, to print it again with the flags that answer a refusal.
//!
//! ```text
//! typed    kvorumctl --user root:secret backup restore --store './my store'
//! printed  kvorumctl --user root backup restore --store $'./my store' --accept=OldAccess
//! ```

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use crate::base::text::shell_word;

type Word = Vec<u8>;

/// `kvorumctl` asks for a password that is missing.
const PASSWORD_FLAGS: [&str; 3] = ["password", "dest-password", "new-user-password"];
/// Nothing asks for a token, so the printed line reads it from a variable.
const TOKEN_FLAGS: [&str; 2] = ["auth-jwt-token", "token"];
const TOKEN_VARIABLE: &str = "\"${TOKEN:?}\"";
/// Their value is `NAME:PASSWORD`.
const USER_FLAGS: [&str; 3] = ["user", "dest-user", "source-user"];

/// A command line that can be printed for a shell, without its passwords and tokens.
#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    /// Already quoted.
    start: String,
    /// The words that new flags follow.
    words: Vec<Word>,
    /// `--` and the words after it.
    rest: Vec<Word>,
}

impl CommandLine {
    /// `program` is printed as it is, so it can be `kubectl kvorum`.
    pub fn new(program: &str, arguments: impl IntoIterator<Item = OsString>) -> Self {
        Self::split(program.to_owned(), arguments.into_iter().map(OsString::into_vec).collect())
    }

    fn split(start: String, mut words: Vec<Word>) -> Self {
        let rest = words.split_off(words.iter().position(|word| word == b"--").unwrap_or(words.len()));
        Self { start, words, rest }
    }

    /// Returns the line of a program that passes the words after `--` to `kvorumctl`. New flags go among those.
    #[must_use]
    pub fn passing_through(&self) -> Self {
        let own = Self { rest: Vec::new(), ..self.clone() };
        Self::split(own.with(&[]) + " --", self.rest.iter().skip(1).cloned().collect())
    }

    /// Adds a flag such as `--history=ID`, in place of its earlier value. `--accept` adds to its earlier names.
    #[must_use]
    pub fn and(&self, flag: &str) -> Self {
        let replaced = flag.split_once('=').map(|(name, _)| name).filter(|name| *name != "--accept");
        let mut words = Vec::new();
        let mut old = self.words.iter();
        while let Some(word) = old.next() {
            let (name, value) = split_flag(word);
            if replaced.is_none_or(|replaced| replaced.as_bytes() != name) {
                words.push(word.clone());
            } else if value.is_none() {
                old.next();
            }
        }
        words.push(flag.into());
        Self { words, ..self.clone() }
    }

    /// Returns the text of the line with these flags.
    pub fn with(&self, flags: &[&str]) -> String {
        let line = flags.iter().fold(self.clone(), |line, flag| line.and(flag));
        let mut printed = vec![line.start];
        let mut words = line.words.iter();
        while let Some(word) = words.next() {
            let (name, value) = split_flag(word);
            let mut take_value = || value.or_else(|| words.next().map(Vec::as_slice)).unwrap_or_default();
            if is_among(name, &PASSWORD_FLAGS) {
                take_value();
            } else if is_among(name, &TOKEN_FLAGS) {
                take_value();
                printed.push(format!("{}={TOKEN_VARIABLE}", shell_word(name)));
            } else if is_among(name, &USER_FLAGS) {
                let user = take_value().split(|byte| *byte == b':').next().unwrap_or_default();
                let separator = if value.is_some() { '=' } else { ' ' };
                printed.push(format!("{}{separator}{}", shell_word(name), shell_word(user)));
            } else if let Some(value) = value {
                printed.push(format!("{}={}", shell_word(name), shell_word(&without_user_info(value))));
            } else {
                printed.push(shell_word(&without_user_info(word)));
            }
        }
        printed.extend(line.rest.iter().map(|word| shell_word(word)));
        printed.join(" ")
    }

    /// Returns the lines that follow a refusal: one command for each answer.
    pub fn describe_answers(&self, answers: &[String]) -> String {
        let heading = match answers {
            [] => return String::new(),
            [_] => "To go on, run:\n",
            _ => "To go on, run one of:\n",
        };
        let commands = answers.iter().map(|answer| format!("  {}\n", self.with(&[answer])));
        let note = self
            .has_password()
            .then(|| "Your password is not shown. Add it again, or type it at the prompt.\n".to_owned());
        note.into_iter().chain([heading.to_owned()]).chain(commands).collect()
    }

    fn has_password(&self) -> bool {
        self.words.iter().enumerate().any(|(index, word)| {
            let (name, value) = split_flag(word);
            let value = value.or_else(|| self.words.get(index + 1).map(Vec::as_slice)).unwrap_or_default();
            is_among(name, &PASSWORD_FLAGS) || (is_among(name, &USER_FLAGS) && value.contains(&b':'))
        })
    }
}

fn is_among(name: &[u8], flags: &[&str]) -> bool {
    flags.iter().any(|flag| name == format!("--{flag}").as_bytes())
}

/// Splits `--name=value`. Any other word has no value.
fn split_flag(word: &[u8]) -> (&[u8], Option<&[u8]>) {
    match word.iter().position(|byte| *byte == b'=') {
        Some(at) if word.starts_with(b"--") => (&word[..at], Some(&word[at + 1..])),
        _ => (word, None),
    }
}

/// Removes `USER:PASSWORD@` from each URL in a list.
fn without_user_info(value: &[u8]) -> Word {
    let Ok(text) = str::from_utf8(value) else { return value.to_vec() };
    let mut parts = text.split("://");
    let mut cleaned = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.split('/').next().unwrap_or_default();
        let host_start =
            authority.rfind('@').filter(|at| authority[..*at].contains(':')).map_or(0, |at| at + 1);
        cleaned += "://";
        cleaned += &part[host_start..];
    }
    cleaned.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(program: &str, words: &str) -> CommandLine {
        CommandLine::new(program, words.split('|').map(OsString::from))
    }

    #[test]
    fn the_printed_line_has_the_answer_and_no_secret() {
        for (typed, answer, printed) in [
            ("--user|root:secret|save", "--accept=A", "--user root save --accept=A"),
            ("--user=root:secret|--password|secret|save", "--fence", "--user=root save --fence"),
            ("--auth-jwt-token|secret|save", "--fence", "--auth-jwt-token=\"${TOKEN:?}\" save --fence"),
            (
                "--endpoints=http://a:secret@b:1,http://c:2",
                "--fence",
                "--endpoints=http://b:1,http://c:2 --fence",
            ),
            ("--store|./it's $x|--accept=A", "--accept=B", "--store $'./it\\'s $x' --accept=A --accept=B"),
            ("--history|a|restore|--history=b", "--history=c", "restore --history=c"),
            ("undo|--|-key", "--accept=A", "undo --accept=A -- -key"),
        ] {
            assert_eq!(line("kvorumctl", typed).with(&[answer]), format!("kvorumctl {printed}"));
        }
    }

    #[test]
    fn a_plugin_passes_the_answer_to_kvorumctl() {
        for (typed, printed) in [
            ("undo|db|/a", "undo db /a -- --accept=A"),
            ("ctl|db|--|--user=a:secret|undo|--|-key", "ctl db -- --user=a undo --accept=A -- -key"),
        ] {
            let line = line("kubectl kvorum", typed).passing_through();
            assert_eq!(line.with(&["--accept=A"]), format!("kubectl kvorum {printed}"));
        }
    }
}
