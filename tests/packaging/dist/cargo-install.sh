#!/usr/bin/env bash
# Installs the checkout with `cargo install --git`, and runs a cluster with it. Compiles everything, unoptimized.
source "$(dirname "$0")/lib.sh"
cd "$work" || exit

# A copy in its own repository also has the uncommitted changes.
mkdir checkout
git -C "$root" ls-files -z --cached --others --exclude-standard |
  tar --create --directory "$root" --ignore-failed-read --null --files-from - | tar --extract --directory checkout
commit_checkout

# rust-toolchain.toml does not apply outside the checkout.
toolchain=$(sed -n 's/^channel = "\(.*\)"/\1/p' "$root/rust-toolchain.toml")
RUSTUP_TOOLCHAIN=$toolchain CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
  cargo install --locked --git "file://$work/checkout" kvorum --debug --root "$work" --target-dir "$work/build"
rm -rf "$work/build"
"$root/tests/packaging/dist/cluster.sh" "$work/bin" "$root/manifests/samples/three-members.yaml"
