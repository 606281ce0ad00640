//! Links the programs with the static glibc in the directory `KVORUM_GLIBC`, if that is set.
//!
//! manifests/release/glibc.sh sets it. As a flag for rustc, it would make Cargo compile every dependency again.

fn main() {
    println!("cargo::rerun-if-env-changed=KVORUM_GLIBC");
    if let Ok(directory) = std::env::var("KVORUM_GLIBC") {
        // The C compiler searches this directory first, for both the start files and the libraries.
        println!("cargo::rustc-link-arg-bins=-B{directory}");
    }
}
