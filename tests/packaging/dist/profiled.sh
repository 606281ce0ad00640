#!/usr/bin/env bash
# Tests manifests/release/profiled.sh on a tiny server, which compiles in seconds and stops as the real one does.
source "$(dirname "$0")/lib.sh"
cd "$work" || exit
unset CARGO_TARGET_DIR

main() {
  local server
  create_workspace
  server=target/$(rustc -vV | sed -n 's/^host: //p')/lto/kvorum
  RUSTFLAGS=-g refuses "unset both" build
  refuses "absent is not a program" manifests/release/profiled.sh absent absent
  refuses "the training wrote no profile" manifests/release/profiled.sh /bin/true /bin/true

  prints training build
  [[ $(readelf --program-headers "$server") != *INTERP* ]] || fail "the server is not static"
  ! may_copy_slowly "$server" || fail "the server has an old glibc"
  prints "status 143" bash -c "LLVM_PROFILE_FILE=unexpected $server; echo status \$?" 2>/dev/null
  [[ ! -e unexpected ]] || fail "the optimized server wrote a profile"

  echo "// A change to a test." >src/server/daemon/tests.rs
  build >repeated.log
  ! grep -E 'training|Compiling' repeated.log || fail "the same sources were trained or compiled again"

  cp target/pgo/*.profdata first.profdata
  sed -i 's|// further branch|if step % 7 == 0 { std::hint::black_box(step); }|' src/server/daemon/lib.rs
  prints training build
  cp target/pgo/*.profdata second.profdata
  refuses_profile first.profdata "the profile is from other sources"

  # The version is part of each symbol.
  sed -i 's/^version = .*/version = "2.0.0"/' src/server/daemon/Cargo.toml
  cargo generate-lockfile --quiet
  prints training build
  refuses_profile second.profdata "the profile has no hot function"
  echo :ir >empty.txt
  llvm-profdata merge --output empty.profdata empty.txt
  refuses_profile empty.profdata "the profile has no hot function"
  echo "ok: the server is trained once for its sources, and a profile that does not match fails the build"
}

build() { manifests/release/profiled.sh ./bench ./bench 2>&1; }

# refuses_profile FILE MESSAGE: the second build compiles nothing, and must fail too.
refuses_profile() {
  local profiles=(target/pgo/*.profdata)
  [[ ${#profiles[@]} == 1 ]] || fail "older profiles remain: ${profiles[*]}"
  cp "$1" "${profiles[0]}"
  refuses "$2" build
  refuses "$2" build
}

create_workspace() {
  env -C "$root" cp --parents -R .cargo build.rs rust-toolchain.toml manifests/release tests/tools src/shared/core/types.rs "$PWD"
  mkdir -p src/{bin,server/daemon,tools/bench}
  touch src/lib.rs src/tools/bench/train.rs
  cat >Cargo.toml <<'END'
[workspace]
[package]
name = "kvorum"
edition = "2024"
[features]
server = []
[dependencies]
kvorum-daemon.path = "src/server/daemon"
[profile.lto]
inherits = "release"
codegen-units = 1
lto = "fat"
END
  echo 'fn main() { kvorum_daemon::main() }' >src/bin/kvorum.rs
  cat >src/server/daemon/Cargo.toml <<'END'
[package]
name = "kvorum-daemon"
version = "1.0.0"
edition = "2024"
[lib]
path = "lib.rs"
END
  cat >src/server/daemon/lib.rs <<'END'
unsafe extern "C" {
    safe fn raise(signal: i32) -> i32;
}

#[inline(never)]
fn serve(step: u64) {
    if step % 3 == 0 {
        std::hint::black_box(step);
    }
    // further branch
}

pub fn main() {
    (0..100_000).for_each(serve);
    raise(15);
}
END
  cat >bench <<'END'
#!/usr/bin/env bash
echo training
"$3"
[[ $? == 143 ]]
END
  chmod +x bench
  cargo generate-lockfile --quiet
}

main
