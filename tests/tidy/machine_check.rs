//! `make demo` checks the machine before it compiles. Each test gives it a PATH that looks like another system's.

use std::fs;
use std::process::Command;

use crate::source::root;

/// Runs make with only basic programs and these shell scripts on its PATH. Returns its error output.
fn refusal(target: &str, scripts: &[(&str, &str)]) -> String {
    let path = tempfile::tempdir().unwrap();
    for (name, body) in [("id", "echo 1000"), ("cargo", "echo compiling >&2")].iter().chain(scripts) {
        fs::write(path.path().join(format!("{name}.sh")), format!("#!/bin/sh\n{body}\n")).unwrap();
    }
    // The shell makes the executables, because a file that a sibling thread's fork holds open cannot be run.
    let script = r#"for file in "$0"/*.sh; do install "$file" "${file%.sh}"; done
        for name in make bash dirname sed uname; do [ -e "$0/$name" ] || ln -s "$(command -v $name)" "$0"; done
        exec env -i PATH="$0" HOME="$0" make "$1""#;
    let output = Command::new("sh")
        .args(["-c", script])
        .arg(path.path())
        .arg(target)
        .current_dir(root())
        .output()
        .unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && !errors.contains("compiling"), "{errors}");
    errors
}

#[test]
fn a_missing_compiler_or_static_libc_names_the_packages() {
    let no_libc = ("cc", "echo 'ld: cannot find -lc' >&2; exit 1");
    for (scripts, advice) in [
        (&[("dnf", ""), no_libc][..], "dnf install gcc glibc-static"),
        (&[("zypper", ""), no_libc], "glibc-devel-static"),
        (&[("apt-get", "")], "apt-get install gcc libc6-dev"),
        (&[], "libc.a"),
    ] {
        for target in ["demo", "test", "test-unit"] {
            let errors = refusal(target, scripts);
            assert!(errors.contains(advice), "{target}: {errors}");
        }
    }
}

#[test]
fn macos_builds_only_the_clients_and_gets_no_linux_installer() {
    let macos = [("uname", "echo Darwin"), ("cc", "")];
    for (target, advice) in [("demo", "Darwin is not supported"), ("clients", "https://rustup.rs")] {
        let errors = refusal(target, &macos);
        assert!(errors.contains(advice), "{target}: {errors}");
    }
}
