use jiff::Timestamp;
use kvorum_core::duration::GoDuration;
use kvorum_core::units;

use super::*;
use crate::base::fail::Exit;
use crate::base::flags::{self, Flags};

fn parse_line(line: &str) -> Result<Invocation, Failure> {
    let words: Vec<_> = line.split_whitespace().map(Vec::from).collect();
    parse("kvorumctl", &words, Vec::new())
}

pub(crate) fn session(line: &str) -> Session {
    match parse_line(line).unwrap() {
        Invocation::Run(_, session) => session,
        Invocation::Help(_) => panic!("{line:?} prints help"),
    }
}

#[test]
fn commands_are_found_after_flags_and_by_prefix() {
    for (line, command, args) in [
        ("--endpoints get -w json put a b", "put", "a b"),
        ("--hex get a", "get", "a"),
        ("--limit 1 --prefix=true get put", "get", "put"),
        ("me list", "list", ""),
        ("endpoint --cluster stat", "status", ""),
        ("endpoint ha", "hashkv", ""),
        ("h get", "help", "get"),
        ("s sa f", "save", "f"),
        ("r list", "list", ""),
        ("t", "txn", ""),
        ("u list", "list", ""),
        ("di serve", "serve", ""),
        ("backup s", "save", ""),
        ("backup serve-past", "serve-past", ""),
        ("stat", "status", ""),
        ("back li", "list", ""),
        ("backup delete x", "delete", "x"),
        ("--version", "version", ""),
        ("put - -- -- -v", "put", "- -- -v"),
    ] {
        let session = session(line);
        assert_eq!((session.command, lossy(&session.args().join(&b' ')).as_str()), (command, args), "{line}");
    }
}

#[test]
fn flags_use_pflag_syntax() {
    let flags = session("watch a --prefix b --rev=0x10 -iwjson --prev-kv --prev-kv=0 -- --c").flags;
    assert_eq!(flags.args, ["a", "b", "--c"].map(Vec::from));
    assert_eq!(flags.before_dash, Some(2));
    assert!(flags.bool("prefix") && flags.bool("interactive") && !flags.bool("prev-kv"));
    assert_eq!((flags.int("rev"), flags.text("write-out")), (16, "json"));
    assert_eq!(flags.list("endpoints"), ["127.0.0.1:2379"]);
    assert!(flags.changed("rev") && !flags.changed("endpoints"));

    let flags = session("-w json get --limit -1 --password --hex -w=table --dial-timeout -1s").flags;
    assert_eq!((flags.int("limit"), flags.text("password"), flags.text("write-out")), (-1, "--hex", "table"));
    assert!(flags.duration("dial-timeout").is_zero());
}

#[test]
fn only_own_durations_have_days() {
    let parse = |line: String| match parse_line(&line) {
        Ok(Invocation::Run(_, session)) => Some(session.flags.duration("keep-within").as_secs() / 3600),
        _ => None,
    };
    let hours = |text: &str| parse(format!("backup prune --keep-within={text}"));
    assert_eq!(["7d", "1d12h", "0.5d", "36h"].map(hours), [168, 36, 12, 36].map(Some));
    assert_eq!(["d", "7", "1h2d", "1d2d", "-1d", "1d-1h", "1d1", "999999d"].map(hours), [None; 8]);
    assert!(parse_line("get a --dial-timeout=1d").is_err());
    assert_eq!(hours("1w"), Some(168));
    assert_eq!(session("backup prune --keep-within=1h --keep-within=6m").flags.typed("keep-within"), "6m");
}

/// Returns the same pseudo-random numbers in each run, of every magnitude below 2^62.
fn samples() -> impl Iterator<Item = u64> {
    (0..5000_u64).map(|index| index.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (2 + index % 62))
}

#[test]
fn every_printed_size_is_read_back() {
    for bytes in samples() {
        for text in [
            kvorum_core::tenant::format_size(bytes),
            crate::base::screen::bytes(bytes.cast_signed()),
            crate::base::text::bytes(bytes),
            indicatif::DecimalBytes(bytes).to_string(),
        ] {
            // The shortest form has two digits.
            assert!(units::parse_bytes(&text).expect(&text).abs_diff(bytes) <= bytes / 16, "{bytes}: {text}");
        }
        assert_eq!(units::parse_bytes(&format!("{bytes} bytes")), Some(bytes));
    }
}

#[test]
fn every_printed_duration_is_read_back_also_as_an_age() {
    let now = Timestamp::UNIX_EPOCH;
    for duration in samples().map(std::time::Duration::from_nanos) {
        let expected = GoDuration::from(duration);
        for text in [expected.to_string(), format!("{duration:?}")] {
            assert_eq!(units::parse_duration(&text), Ok(expected), "{text}");
            assert_eq!(crate::base::time::parse(&text, now), Ok(now - duration), "{text}");
        }
        let age = crate::base::screen::relative(now - duration, now);
        assert_eq!(crate::base::screen::relative(crate::base::time::parse(&age, now).expect(&age), now), age);
    }
}

#[test]
fn every_printed_time_is_read_back() {
    let zone = jiff::tz::TimeZone::fixed(jiff::tz::offset(-5));
    for nanos in samples().map(i128::from) {
        let time = Timestamp::from_nanosecond(nanos).unwrap();
        for (text, step) in [
            (time.to_string(), 1),
            (format!("<{time:.6}"), 1000),
            (time.to_zoned(zone.clone()).strftime("%Y-%m-%dT%H:%M:%S%.6f%z").to_string(), 1000),
            (format!("{time:.3}"), 1_000_000),
            (time.strftime("%Y%m%d-%H%M%S").to_string(), 1_000_000_000),
        ] {
            let read = crate::base::time::parse(&text, Timestamp::UNIX_EPOCH).expect(&text);
            assert_eq!(read.as_nanosecond(), nanos - nanos % step, "{text}");
        }
    }
}

#[test]
fn lists_append_across_the_command_name() {
    let flags = session("--endpoints a,b get --endpoints \"c,d\"").flags;
    assert_eq!(flags.list("endpoints"), ["a", "b", "c,d"]);
    assert!(session("get --endpoints=").flags.list("endpoints").is_empty());
}

#[test]
fn only_arguments_may_be_arbitrary_bytes() {
    let parse = |word: &[u8]| {
        Flags::parse_request(vec![flags::text("order", "", "")], &[word.to_vec()]).map(|flags| flags.args)
    };
    assert_eq!(parse(b"\xff").unwrap(), [b"\xff"]);
    assert!(parse(b"--order=\xff").unwrap_err().contains("UTF-8"));
}

#[test]
fn usage_errors_name_the_mistake() {
    for (line, expected) in [
        ("gett a", "'get'"),
        ("restore", "'backup restore'"),
        ("delete a", "exist: 'del', "),
        ("undo /a --to 10m", "'--to-time'"),
        ("status -o json", "exists: '-w'\n\nUsage"),
        ("comp 1", "'compaction'"),
        ("get --prefx", "'--prefix'"),
        ("get --limit=x", "'x' for '--limit"),
        ("member rm 1f", "unknown command \"rm\" for \"kvorumctl member\"; did you mean remove?"),
        ("backup create --name=x", "did you mean save?"),
        ("backup --store=file:///x", "needs a command: save, list"),
        ("backup \x1b[2J", "\"\\u{1b}[2J\""),
        ("backup delete-h x", "did you mean delete or delete-history?"),
        ("backup pr", "did you mean prune?"),
        ("recover a", "did you mean apply?"),
        ("convert u", "did you mean undo?"),
        ("migrate fail", "did you mean failover?"),
    ] {
        let failure = parse_line(line).err().unwrap();
        assert!(failure.exit == Exit::Failed && failure.text.contains(expected), "{line}: {failure:?}");
    }
}

/// Rendering help also runs clap's consistency checks, such as the one for duplicate flags.
#[test]
fn every_command_has_help() {
    fn check(line: &str, command: &Command) {
        let Ok(Invocation::Help(help)) = parse_line(&format!("{line} --help")) else { panic!("{line}") };
        // The help may be wrapped to the terminal's width.
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words(&help).starts_with(&words(command.about)), "{line}: {help}");
        for subcommand in &command.subcommands {
            assert!(
                help.contains(&format!("\n  {}  ", subcommand.name))
                    || help.contains(&format!("\n  {}\n", subcommand.name)),
                "{line}: {help}"
            );
            check(&format!("{line} {}", subcommand.name), subcommand);
        }
    }
    check("", &root("kvorumctl"));
    for line in ["", "member", "backup -h", "-h get"] {
        assert!(matches!(parse_line(line), Ok(Invocation::Help(_))), "{line}");
    }
}

#[test]
fn bash_completes_commands_flags_and_values() {
    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&script, completion::script("kvorumctl", clap_complete::Shell::Bash)).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=(kvorumctl "$@"); COMP_CWORD=$#
        _kvorumctl kvorumctl "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}""#;
    for (line, expected) in [
        ("--hex sn", "snapshot"),
        ("lease k", "keep-alive"),
        ("lease keep-alive --on", "--once"),
        ("member list -w t", "table"),
        ("migrate switch --accept Q", "Quota"),
        ("completion z", "zsh"),
    ] {
        let mut bash = std::process::Command::new("bash");
        let output = bash.args(["-c", complete]).arg(script.path()).args(line.split(' ')).output().unwrap();
        assert_eq!(lossy(&output.stdout).trim(), expected, "{line}");
    }
}

#[test]
fn every_own_command_has_examples_that_parse_and_set_the_required_flags() {
    fn check(path: &str, command: &Command) -> usize {
        if command.handler.is_none() {
            return command
                .subcommands
                .iter()
                .map(|inner| check(&format!("{path} {}", inner.name), inner))
                .sum();
        }
        let Ok(Invocation::Help(help)) = parse_line(&format!("{path} --help")) else { panic!("{path}") };
        let examples = guide::GUIDE.examples_of(path);
        assert!(!examples.is_empty(), "add an example of {path} to guide.rs");
        for &(comment, line) in &examples {
            assert!(comment.starts_with("# ") && help.contains(comment), "{line}: {help}");
            let flags = session(line).flags;
            for required in command.synopsis.split_whitespace().filter(|word| !word.starts_with('[')) {
                let mut names =
                    required.split(['<', '>', '|', '=']).filter_map(|word| word.strip_prefix("--"));
                let is_given = match required.contains("--") {
                    true => names.any(|name| flags.changed(name)),
                    false => !flags.args.is_empty(),
                };
                assert!(is_given, "{line} lacks {required}");
            }
        }
        examples.len()
    }
    let root = root("kvorumctl");
    let own = root.subcommands.iter().filter(|command| command.is_own);
    let checked: usize = own.map(|command| check(command.name, command)).sum();
    assert_eq!(checked, guide::GUIDE.examples_of("").len(), "an example names no command");
}

#[test]
fn own_commands_take_yes_and_sizes() {
    for line in ["migrate switch -y", "migrate finish --yes", "undo -y /a/", "backup delete a --yes"] {
        assert!(session(line).flags.bool("yes"), "{line}");
    }
    assert!(parse_line("del a --yes").is_err());
    let size = |text: &str| session(&format!("bench put --val-size={text}")).flags.int("val-size");
    assert_eq!(["0", "256", "0x1B", "4Ki", "1MB"].map(size), [0, 256, 27, 4096, 1_000_000]);
}

/// Returns the headings of a help's flags, each with the first flag under it.
fn headings(line: &str) -> Vec<String> {
    let Ok(Invocation::Help(help)) = parse_line(&format!("{line} --help")) else { panic!("{line}") };
    let lines: Vec<_> = help.lines().collect();
    let first_flags = lines.windows(2).filter_map(|pair| {
        let heading = pair[0].strip_suffix(':').filter(|_| pair[1].trim_start().starts_with('-'))?;
        let flag = pair[1].split([' ', '[']).find(|word| word.starts_with("--"))?;
        (!heading.starts_with(' ')).then(|| format!("{heading} {flag}"))
    });
    first_flags.collect()
}

#[test]
fn a_help_starts_with_the_most_used_flags_and_leaves_the_connection_to_its_group() {
    let restore = headings("backup restore");
    assert_eq!(restore[..2], ["Role of the cluster --replace", "Selection --to-time"]);
    assert_eq!(restore[restore.len() - 2..], ["Store --store", "Other options --lower-revisions"]);
    assert_eq!(headings("undo")[..2], ["Point to return to --to-time", "Confirmation --dry-run"]);
    assert_eq!(
        headings("backup"),
        ["Store --store", "Connection to the store --store-endpoint", "Other options --scratch-dir"]
    );
    assert_eq!(headings("make-mirror"), ["Options --prefix"]);
}

#[test]
fn own_commands_with_many_flags_have_headings() {
    fn check(command: &Command) {
        let shown = command.flags.iter().filter(|flag| !flag.is_hide_set());
        let loose = shown.filter(|flag| flag.get_help_heading().is_none());
        assert!(loose.count() <= 5, "group the flags of {} under headings", command.name);
        command.subcommands.iter().for_each(check);
    }
    own_commands().iter().for_each(check);
}
