#!/usr/bin/env bash
# Builds the Dockerfile's targets with buildah, compares them with the images of `make images`, and runs each.
# It needs root but no container engine, and compiles the release programs once.
#
# KVORUM_PULL=1   pulls the base image. By default, a minimal Debian with this machine's Rust stands in for it
source "$(dirname "$0")/lib.sh"

targets=("${release_images[@]%:*}")
base=docker.io/library/$(awk '$1 == "FROM" { print $2; exit }' "$root/Dockerfile")
export STORAGE_DRIVER=vfs BUILDAH_ISOLATION=chroot

main() {
  [[ $(id -u) == 0 ]] || fail "building the Dockerfile needs root"
  build_targets
  compare_images
  run_isolated kvorum /var/lib/kvorum "$image_user"
  run_isolated etcd /var/lib/etcd 0
  "$root/tests/packaging/dist/image.sh" etcd.tar
  prints "$version" buildah run "$(buildah from --pull-never kvorum-operator)" -- kvorum-operator --version
  echo "ok: the Dockerfile builds the same images as 'make images', and their programs run"
}

# Keeps the images and the build cache out of this machine's own storage.
buildah() { TMPDIR=$work command buildah --root "$work/storage" --runroot "$work/run" "$@"; }

build_targets() {
  local target volumes=()
  case ${KVORUM_PULL:-0} in
    0)
      create_base
      (cd "$root" && cargo fetch --locked)
      volumes=(--volume "$(cd "$root" && rustc --print sysroot):/opt/rust:ro"
        --volume "${CARGO_HOME:-$HOME/.cargo}/registry:/cargo/registry")
      ;;
    1) buildah pull --quiet "$base" ;;
    *) fail "PULL is '$KVORUM_PULL': use 0 or 1" ;;
  esac
  for target in "${targets[@]}"; do
    buildah build --pull-never "${volumes[@]}" --target "$target" --tag "$target" "$root"
    buildah push --quiet "$target" "docker-archive:$work/$target.tar:$target"
  done
}

create_base() {
  local mirror container
  # shellcheck disable=SC2016  # apt expands the field
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  [[ -n $mirror ]] || fail "apt has no Debian mirror to build a base image from: run 'apt-get update', or use PULL=1"
  container=$(buildah from scratch)
  debootstrap --variant=minbase --include=gcc,g++,libc6-dev,make,binutils,ca-certificates,file,git,perl \
    "${base##*-}" "$work/base" "$mirror"
  buildah copy --quiet "$container" "$work/base" /
  buildah config --env PATH=/opt/rust/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin --env CARGO_HOME=/cargo \
    --env CARGO_NET_OFFLINE=true "$container"
  buildah commit --quiet --rm "$container" "$base"
}

# Packs the same programs with build.sh, so that only the two recipes can differ.
compare_images() {
  local target
  mkdir programs
  for target in kvorum kvorum-operator; do
    read_image "$target.tar" '.Layers[]' | tar --extract --directory programs
  done
  ! may_copy_slowly programs/usr/local/bin/kvorum || fail "the glibc of $base copies slowly on AMD Zen 3 and 4"
  KVORUM_BINARIES=$work/programs/usr/local/bin "$root/manifests/images/build.sh" expected >/dev/null
  for target in "${targets[@]}"; do
    describe_image "expected/$target.tar" >from-make
    describe_image "$target.tar" >from-dockerfile
    diff --unified from-make from-dockerfile || fail "the Dockerfile and manifests/images/build.sh disagree on $target"
  done
}

# describe_image ARCHIVE: prints its settings, and each file's name, mode, owner and link target.
describe_image() {
  read_image "$1" .Config |
    jq --sort-keys '.config | {User, Env, Entrypoint, Cmd, ExposedPorts, Volumes, WorkingDir: (.WorkingDir // "" | rtrimstr("/"))}'
  read_image "$1" '.Layers[]' | tar --list --verbose --numeric-owner |
    awk '{ sub(/^\.\//, "", $6); print $6, $1, $2, $8 }' | sort
}

# run_isolated TARGET DIRECTORY USER: the member can use the default ports, and ends with its namespace.
run_isolated() { TMPDIR=$work "$root/tests/tools/isolate.sh" "$root/tests/packaging/dist/dockerfile.sh" --member "$work/$1.tar" "${@:2}"; }

# run_member ARCHIVE DIRECTORY USER: runs the image's own command, which must store its data there as that user.
run_member() {
  local ctl=(buildah run client -- etcdctl --endpoints http://127.0.0.1:2379 --command-timeout 30s) container
  # The calling script removes the directory, after the member has ended.
  trap - EXIT
  for container in member client; do buildah from --quiet --name "$container" "docker-archive:$1" >/dev/null; done
  buildah run member -- "$(read_image "$1" .Config | jq --raw-output '.config.Cmd[0]')" >server.log 2>&1 &
  wait_for server.log "${ctl[@]}" put greeting hello
  prints hello "${ctl[@]}" get greeting --print-value-only
  prints "owner $3." stat --format 'owner %u.' "$(buildah mount member)$2/default.etcd/member"
}

cd "$work" || exit
if [[ ${1:-} == --member ]]; then run_member "${@:2}"; else main; fi
