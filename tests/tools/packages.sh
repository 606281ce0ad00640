# shellcheck shell=bash
# Helpers for Debian and conda-forge packages, sourced by the other scripts. Progress goes to standard error.

# apt_install PACKAGE...: installs system packages. Needs root.
apt_install() {
  if ! command -v apt-get >/dev/null || [[ $(id -u) != 0 ]]; then
    echo "missing packages: $*; install them, or run this as root on Debian" >&2
    exit 1
  fi
  echo "installing $*" >&2
  apt-get update -qq >&2
  DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null
}

# apt_unpack DIRECTORY PATTERN: unpacks the newest package whose name matches the regular expression.
# Needs no root, because it keeps its own package lists in DIRECTORY.
apt_unpack() {
  local package options=(-o "Dir::State::Lists=$1/apt/lists" -o "Dir::Cache=$1/apt")
  command -v apt-get >/dev/null || return
  mkdir -p "$1/apt/lists/partial"
  # An unrelated source may be unreachable. The download below fails if the package is missing.
  apt-get "${options[@]}" update -qq >&2 || true
  package=$(apt-cache "${options[@]}" pkgnames | grep -xE "$2" | sort -V | tail -n 1) &&
    (cd "$1/apt" && apt-get "${options[@]}" download -qq "$package" >&2) &&
    dpkg-deb -x "$1/apt/$package"_*.deb "$1"
}

# conda_unpack DIRECTORY PACKAGE[=VERSION]...: unpacks packages, without their dependencies. Needs micromamba.
conda_unpack() {
  command -v micromamba >/dev/null &&
    micromamba create --quiet --yes --no-deps --override-channels --channel conda-forge --prefix "$@" >&2
}

# cargo_install DIRECTORY CRATE VERSION: builds DIRECTORY/bin/CRATE, unoptimized because that is much faster.
cargo_install() {
  CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
    cargo install --quiet --locked --debug --version "$3" --root "$1" --target-dir "$1/build" "$2"
}

# conda_or_go DIRECTORY PROGRAM VERSION GO_PACKAGE: puts conda-forge's build of a Go program there, or else builds it.
conda_or_go() {
  local prefix=$1/conda
  if conda_unpack "$prefix" "$2=$3"; then
    cp "$prefix/bin/$2" "$1"
  else
    GOBIN=$1 go install "$4@v$3"
  fi
  rm -rf "$prefix"
}
