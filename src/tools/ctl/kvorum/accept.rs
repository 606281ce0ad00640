//! Reads `--accept`, and the variable that adds to it.

use kvorum_core::transfer::{ACCEPT_VARIABLE, Accepted, FailureReason, Risk, TransferError};

/// Reads the names of a backup command. `known` are the risks that it can run into.
pub(crate) fn read(names: &[String], known: &[Risk]) -> Result<Accepted, TransferError> {
    let accepted = parse(names, |name| Risk::parse(name, known));
    accepted.map_err(|problem| FailureReason::InvalidArgument.error(format!("--accept: {problem}")))
}

pub(crate) fn parse<T, C: FromIterator<T>, E>(
    names: &[String],
    parse_name: impl Fn(&str) -> Result<T, E>,
) -> Result<C, E> {
    merge(names, &std::env::var(ACCEPT_VARIABLE).unwrap_or_default(), parse_name)
}

/// The variable may come from a newer operator, so its unknown names are skipped.
fn merge<T, C: FromIterator<T>, E>(
    flag: &[String],
    variable: &str,
    parse_name: impl Fn(&str) -> Result<T, E>,
) -> Result<C, E> {
    let given = flag.iter().map(|name| parse_name(name.trim()));
    let inherited = variable.split(',').map(|name| parse_name(name.trim())).filter(Result::is_ok);
    given.chain(inherited).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_rejects_an_unknown_name() {
        let known = [Risk::OldAccess, Risk::OpenAccess];
        let parse =
            |flag: &str, variable| merge(&[flag.to_owned()], variable, |name| Risk::parse(name, &known));
        assert_eq!(parse("OldAccess", "Newer,OpenAccess"), Ok(Accepted::from_iter(known)));
        assert_eq!(
            parse("Plaintext", "").unwrap_err(),
            "\"Plaintext\" is not a risk of this command; use OldAccess, OpenAccess"
        );
    }
}
