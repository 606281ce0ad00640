//! Finds the server flags that the user sets in `spec.pod.extraArgs` and `spec.pod.env`.

use k8s_openapi::api::core::v1::EnvVar;

/// Returns whether `argument` is `--FLAG` or `--FLAG=VALUE`.
pub(crate) fn is_flag(argument: &str, flag: &str) -> bool {
    argument.trim_start_matches('-').split('=').next() == Some(flag)
}

/// Returns whether `variable` sets `flag`.
pub(crate) fn is_variable(variable: &EnvVar, flag: &str) -> bool {
    let name = flag.to_uppercase().replace('-', "_");
    variable.name == name || variable.name.strip_prefix("ETCD_") == Some(&name)
}

/// A list, divided into the entries that set one flag and all others.
pub(crate) struct Split<T> {
    pub(crate) matching: Vec<T>,
    pub(crate) others: Vec<T>,
}

/// `flag` must take a value, which may be the next argument.
pub(crate) fn split_arguments(arguments: &[String], flag: &str) -> Split<String> {
    let mut is_value = false;
    let (matching, others) = arguments.iter().cloned().partition(|argument| {
        let matches = is_value || is_flag(argument, flag);
        is_value = matches && !is_value && !argument.contains('=');
        matches
    });
    Split { matching, others }
}

pub(crate) fn split_variables(variables: &[EnvVar], flag: &str) -> Split<EnvVar> {
    let (matching, others) = variables.iter().cloned().partition(|variable| is_variable(variable, flag));
    Split { matching, others }
}
