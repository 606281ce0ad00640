#!/usr/bin/env bash
# Builds the images without a container engine and without a registry:
#   build.sh [FOLDER]        writes kvorum.tar, kvorum-operator.tar and etcd.tar to FOLDER
#                            (default: images/ in cargo's target folder)
# They are docker archives: "docker load -i" and "ctr images import" take them. They have the programs' architecture.
#
# KVORUM_BINARIES   folder of statically linked programs to pack, instead of building them
# KVORUM_TAG        tag of the images (default: the workspace version). etcd's begins with the etcd version
# KVORUM_IMAGE_PREFIX  a registry and a slash, for a second name of each image
# KVORUM_CA_BUNDLE  PEM file with the CAs that the images trust (default: this system's)
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
source "$here/../release/programs.sh"
source "$here/archive.sh"

main() {
  local tag=${KVORUM_TAG:-$version} binaries folder machine architecture
  folder=${1:-${CARGO_TARGET_DIR:-$root/target}/images}
  binaries=${KVORUM_BINARIES:-$(build)}
  machine=$(machine_of "$binaries/kvorum")
  architecture=$(architecture_of "$machine")
  mkdir -p "$folder"
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT

  "$here/layout.sh" server "$binaries" "$work/server"
  archive "kvorum:$tag" "$work/server" "$folder/kvorum.tar" "$architecture" <<END
{"User": "$image_user:$image_user", "WorkingDir": "/var/lib/kvorum", "Env": ["PATH=/usr/local/bin"$(tunables "$binaries/kvorum")],
 "Cmd": ["/usr/local/bin/kvorum"],
 "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}, "2381/tcp": {}},
 "Labels": $(labels "Kvorum server and ctl" "$version")}
END

  # The same layer, with the settings of etcd's image.
  archive "etcd:$etcd_version-kvorum.$tag" "$work/server" "$folder/etcd.tar" "$architecture" <<END
{"User": "0", "WorkingDir": "/var/lib/etcd/",
 "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
  "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt"$(tunables "$binaries/kvorum")],
 "Cmd": ["/usr/local/bin/etcd"],
 "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
 "Labels": $(labels "Kvorum in place of etcd" "$version")}
END

  "$here/layout.sh" operator "$binaries" "$work/operator"
  archive "kvorum-operator:$tag" "$work/operator" "$folder/kvorum-operator.tar" "$architecture" <<END
{"User": "$image_user:$image_user", "WorkingDir": "/", "Env": ["PATH=/usr/local/bin"$(tunables "$binaries/kvorum-operator")],
 "Entrypoint": ["/usr/local/bin/kvorum-operator"], "Cmd": ["run"],
 "ExposedPorts": {"8080/tcp": {}},
 "Labels": $(labels "Kvorum operator" "$version")}
END
  printf '%s\n' "$folder"/{kvorum,kvorum-operator,etcd}.tar
}

# .cargo/config.toml makes the programs static.
build() {
  local host
  host=$(rustc -vV | sed -n 's/^host: //p')
  (cd "$root" && cargo build --release --locked --bins --target "$host" >&2)
  echo "${CARGO_TARGET_DIR:-$root/target}/$host/release"
}

# tunables PROGRAM: prints a further entry of Env if the program's glibc must be kept from `rep movsb`.
tunables() {
  if may_copy_slowly "$1"; then echo ', "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0xffffffff"'; fi
}

labels() {
  cat <<END
{"org.opencontainers.image.title": "$1", "org.opencontainers.image.version": "$2",
  "org.opencontainers.image.licenses": "Apache-2.0"}
END
}

main "$@"
