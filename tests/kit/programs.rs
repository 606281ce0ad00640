//! Locates the programs under test. Tests never name a built program directly, so that the release check can run them
//! on the release files.

use std::path::{self, Path};

/// Returns the path of a program in the directory `KVORUM_TEST_PROGRAMS`, or else of this build.
pub(crate) fn program(name: &str) -> &'static str {
    let path = match std::env::var_os("KVORUM_TEST_PROGRAMS") {
        Some(directory) => path::absolute(directory).expect("KVORUM_TEST_PROGRAMS is not empty").join(name),
        None => Path::new(env!("CARGO_BIN_EXE_kvorum")).with_file_name(name),
    };
    path.into_os_string().into_string().expect("the path is UTF-8").leak()
}
