//! Locates the server under test, and the tools that `tests/tools/install.sh` installs.

use std::path::PathBuf;

use crate::programs::program;

/// A server program that takes etcd's flags.
#[derive(Clone, Debug)]
pub struct Server {
    pub path: PathBuf,
    pub is_kvorum: bool,
}

/// Returns Kvorum, unless `KVORUM_TEST_SERVER` names another server. Running a test on etcd checks the test itself.
pub fn server() -> Server {
    match std::env::var_os("KVORUM_TEST_SERVER") {
        Some(path) => Server { path: path.into(), is_kvorum: false },
        None => Server { path: program("kvorum").into(), is_kvorum: true },
    }
}

/// Returns etcd 3.7.
pub fn etcd() -> Server {
    Server { path: tool("etcd"), is_kvorum: false }
}

/// Returns the path of an installed tool, and panics if it is missing.
pub fn tool(name: &str) -> PathBuf {
    let path = tool_path(name);
    assert!(
        path.exists(),
        "{} is missing: run `make tools`, or the make target of this test",
        path.display()
    );
    path
}

/// Returns the path of a tool, whether it is installed or not.
pub fn tool_path(name: &str) -> PathBuf {
    let variable = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let cache = || variable("KVORUM_TOOLS").or_else(|| Some(variable("HOME")?.join(".cache/kvorum-tools")));
    variable("KVORUM_TOOLS_BIN").unwrap_or_else(|| cache().expect("HOME is set").join("bin")).join(name)
}
