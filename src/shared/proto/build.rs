//! Compiles the .proto files with protox, so no protoc is needed.

use std::io::{Error, Result};
use std::path::PathBuf;

const FILES: [&str; 12] = [
    "rpc.proto",
    "auth_service.proto",
    "lock.proto",
    "election.proto",
    "command.proto",
    "drain.proto",
    "backup.proto",
    "health.proto",
    "standby.proto",
    "tenant.proto",
    "timeline.proto",
    "usage.proto",
];

/// Messages that hold a password, a hash or a token. `lib.rs` implements `Debug` for them without their fields.
const SECRET_MESSAGES: [&str; 6] = [
    ".authpb.User",
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
    ".kvorumpb.StageRequest",
];

fn main() -> Result<()> {
    println!("cargo:rerun-if-changed=.");
    let mut compiler = protox::Compiler::new(["."]).map_err(Error::other)?;
    compiler.include_imports(true).include_source_info(true).open_files(FILES).map_err(Error::other)?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::codec::SmallBufferCodec")
        .skip_debug(SECRET_MESSAGES)
        .compile_fds(compiler.file_descriptor_set())?;
    let out_dir = PathBuf::from(std::env::var("OUT_DIR").map_err(Error::other)?);
    let descriptors = compiler.include_source_info(false).encode_file_descriptor_set();
    std::fs::write(out_dir.join("descriptors.bin"), descriptors)
}
