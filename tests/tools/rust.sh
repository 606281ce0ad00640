#!/usr/bin/env bash
# Checks that this machine can build Kvorum, installs what is missing, and prints Rust's host triple.
# Rust is installed for this user. The C toolchain comes from apt for root, and otherwise the error names its packages.
#
#   rust.sh [--clients]   with --clients, macOS is accepted too
set -euo pipefail
source "$(dirname "$0")/packages.sh"

main() {
  export PATH=${CARGO_HOME:-$HOME/.cargo}/bin:$PATH
  check_system "${1:-}"
  check_c_toolchain
  command -v rustup >/dev/null || is_new_enough || install_rust
  rustc -vV | sed -n 's/^host: //p'
}

fail() {
  echo "$*" >&2
  exit 1
}

check_system() {
  case $(uname -s)$1 in
    Linux* | Darwin--clients) ;;
    *) fail "$(uname -s) is not supported: the server and the operator need Linux, so use a virtual machine or a" \
      "container. On macOS, 'make clients' builds kvorumctl and the kubectl plugin." ;;
  esac
}

check_c_toolchain() {
  local error
  if [[ $(uname -s) == Darwin ]]; then
    cc --version &>/dev/null || fail "A C compiler is missing. Install it with: xcode-select --install"
    return
  fi
  error=$(link_static_program) && return
  if command -v apt-get >/dev/null && [[ $(id -u) == 0 ]]; then
    apt_install gcc libc6-dev
    error=$(link_static_program) && return
  fi
  echo "$error" >&2
  fail "Kvorum needs a C compiler and a static C library, and 'cc -static' failed. $(c_toolchain_advice)"
}

# .cargo/config.toml links statically. Without this check, a missing libc.a would only fail the last step of the build.
link_static_program() {
  cc -static -x c - -lm -o /dev/null <<<$'#include <stdlib.h>\nint main(void) { return EXIT_SUCCESS; }' 2>&1
}

c_toolchain_advice() {
  if command -v apt-get >/dev/null; then
    echo "Run: sudo apt-get install gcc libc6-dev"
  elif command -v dnf >/dev/null; then
    echo "Run: sudo dnf install gcc glibc-static (on RHEL and its rebuilds, enable the CRB repository first)"
  elif command -v zypper >/dev/null; then
    echo "Run: sudo zypper install gcc glibc-devel-static"
  else
    echo "Install gcc and the package that has libc.a."
  fi
}

# rustup gets what rust-toolchain.toml names. Without it there is only the compiler of the system.
is_new_enough() {
  local wanted found
  command -v rustc >/dev/null || return
  wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$(dirname "$0")/../../Cargo.toml")
  found=$(rustc --version | cut -d ' ' -f 2) || return
  [[ $(printf '%s\n' "$wanted" "$found" | sort -V | head -n 1) == "$wanted" ]]
}

# The toolchain itself comes with the first call: rust-toolchain.toml names it.
install_rust() {
  getconf GNU_LIBC_VERSION &>/dev/null || fail "Rust is missing or too old. Install it from https://rustup.rs"
  command -v curl >/dev/null || apt_install curl ca-certificates
  echo "installing rustup" >&2
  local folder
  folder=$(mktemp -d)
  curl --proto '=https' --tlsv1.2 -fsSL --retry 3 -o "$folder/rustup-init" \
    "https://static.rust-lang.org/rustup/dist/$(uname -m)-unknown-linux-gnu/rustup-init"
  chmod +x "$folder/rustup-init"
  "$folder/rustup-init" -y --no-modify-path --profile minimal --default-toolchain none >&2
  rm -r "$folder"
}

main "$@"
