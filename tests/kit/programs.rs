//! Locates the programs under test. Tests never name a built program directly, so that the release check can run them
//! on the release files.

use std::path;

/// Returns the path of a program in the directory `KVORUM_TEST_PROGRAMS`, or else of this build.
pub fn program(name: &str) -> &'static str {
    let directory = match std::env::var_os("KVORUM_TEST_PROGRAMS") {
        Some(directory) => path::absolute(directory).expect("KVORUM_TEST_PROGRAMS is not empty"),
        None => {
            // Cargo puts a test program into `deps`, below the directory of the programs.
            let test = std::env::current_exe().expect("locate the test program");
            test.ancestors().nth(2).expect("the test program is in Cargo's target directory").to_owned()
        }
    };
    directory.join(name).into_os_string().into_string().expect("the path is UTF-8").leak()
}
