# The versions, and helpers for a directory of built programs. Sourced by the release scripts.
# shellcheck shell=bash disable=SC2034  # The callers use the variables.

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n 1)
etcd_version=$(sed -n 's/^pub const ETCD_VERSION: &str = "\(.*\)";/\1/p' "$root/src/shared/core/types.rs")
# Installers read the etcd version from the tag, so it comes first. No release of etcd has such a tag.
etcd_tag=$etcd_version-kvorum.$version
release_images=("kvorum:$version" "kvorum-operator:$version" "etcd:$etcd_tag")
# The operator's Pods use the same ID.
image_user=65532

# machine_of PROGRAM: prints its CPU as `uname -m` does.
machine_of() {
  [[ -x $1 ]] || fail "$1 is missing: run 'make build'"
  case $(LC_ALL=C readelf --file-header "$1" | grep Machine:) in
    *X86-64) echo x86_64 ;;
    *AArch64) echo aarch64 ;;
    *) uname -m ;;
  esac
}

# architecture_of MACHINE: prints the name that Go, Debian and images use.
architecture_of() {
  case $1 in
    x86_64) echo amd64 ;;
    aarch64) echo arm64 ;;
    *) echo "$1" ;;
  esac
}

# may_copy_slowly PROGRAM: succeeds if it is for x86-64, and has a glibc before 2.40. That can copy with `rep movsb`,
# which is slow on AMD Zen 3 and 4 (glibc's bug 30994). A static program has no version of glibc, but it has the names
# of its tunables, and 2.40 added this one.
may_copy_slowly() {
  [[ $(machine_of "$1") == x86_64 ]] && ! grep -qF glibc.cpu.x86_memset_non_temporal_threshold "$1"
}

# install_program MACHINE PROGRAM DIRECTORY: writes a copy that has function names, but no other debug information.
# A program that needs a loader would fail only on another machine or in a Pod.
install_program() {
  local machine=$1 program=$2 directory=$3 strip=strip found
  found=$(machine_of "$program")
  [[ $found == "$machine" ]] || fail "$program is built for $found, but the other programs for $machine"
  [[ $(readelf --program-headers "$program") != *INTERP* ]] ||
    fail "$program is not statically linked: unset RUSTFLAGS, which overrides .cargo/config.toml, and rebuild it"
  [[ $machine == "$(uname -m)" ]] || strip=$machine-linux-gnu-strip
  "$strip" --strip-debug -o "$directory/${program##*/}" "$program"
  chmod 755 "$directory/${program##*/}"
}
