#!/usr/bin/env bash
# Installs the tools that the tests need, into $KVORUM_TOOLS (default ~/.cache/kvorum-tools).
#
#   install.sh test         what `make test` runs: etcd 3.7 and cargo-nextest (needs root if git is missing)
#   install.sh test-slow    what `make test-slow` runs: the sets etcd, helm and nextest (needs root if git, openssl, zip or Lua is missing)
#   install.sh nextest      cargo-nextest
#   install.sh etcd         etcd 3.7 and 3.5, x509-chains, go-lookup, age, zstd, and discovery.etcd.io if apt has it
#   install.sh kube         Kubernetes, CoreDNS, Helm 3 and 4, etcd 3.7 and Debian's container packages (needs root)
#   install.sh all          etcd, kube, SeaweedFS and Prometheus (the default)
#   install.sh stores       SeaweedFS and MinIO for S3, and Azurite for Azure (needs micromamba, and root if npm or curl is missing)
#   install.sh minio        MinIO (needs micromamba)
#   install.sh power-cuts   the programs of ext4 and XFS (needs root if they are missing)
#   install.sh helm         Helm 4
#   install.sh old-helms    Helm 3.14 and 3.9 (needs micromamba)
#   install.sh prometheus   Prometheus and promtool
#   install.sh kube-clients Kubernetes, Helm 3 and 4, and etcd 3.7, without the container packages
#   install.sh fleet        the Kubernetes programs (needs root if curl, ip or openssl is missing)
#   install.sh convert      etcd 3.5, 3.6 and 3.7
#   install.sh packages     helm, cargo-deb and rpmbuild (needs root if rpmbuild or jq is missing)
#   install.sh llvm-profdata   the llvm-profdata of rustc's LLVM, for the profiled server (needs micromamba or rustup)
#   install.sh glibc        Debian 13's static glibc for x86-64, for the published programs (needs apt)
#   install.sh push         helm and skopeo (needs root if skopeo or jq is missing)
#   install.sh publish      the same, and cosign
#   install.sh dist         all three of the above, docker-registry, socat, gdb and perf (needs root if a Debian package is missing)
#   install.sh dockerfile   buildah, debootstrap and etcd 3.7 (needs root if a Debian package is missing)
#   install.sh qemu         QEMU's user-mode emulator (needs root if it is missing)
#   install.sh age          age and zstd
#   install.sh kubeadm      kubeadm
#   install.sh lint         shellcheck, cargo-machete, actionlint and Helm 4 (needs root if git is missing)
#   install.sh deny         cargo-deny
#   install.sh mdbook       mdbook
#   install.sh browser      Chromium and its WebDriver (needs root if they, curl or jq are missing)
#   install.sh faults       clientv3-writer and strace (needs root if strace is missing)
#   install.sh availability both servers, Kvorum 0.7, CoreDNS and the network tools (needs root if one is missing)
#   install.sh switch       etcd 3.5, 3.6 and 3.7, the Kubernetes programs and switch-trial
#   install.sh conformance  etcd 3.7, its test suites and Kubernetes' storage and API server tests
#   install.sh examples     clients and linters for docs/examples (needs root if pip, a JDK, Maven or jq is missing)
#   install.sh envtest      the Kubernetes programs, and a test that uses controller-runtime's envtest
#   install.sh clients      etcd 3.7, five releases of its Go client, grpcio and jetcd (needs root if pip, a JDK or Maven is missing)
#   install.sh patroni      Patroni, PostgreSQL and etcdctl (needs root if pip or PostgreSQL is missing)
#   install.sh benchmark    etcd's benchmark tool
#   install.sh perf         Linux's perf (needs root if it is missing)
#   install.sh counts       valgrind, gdb and Debian's grpcio (needs root if they are missing)
#   install.sh cert-manager cert-manager's controllers and CRDs
#   install.sh flux         Flux's source and kustomize controllers
#   install.sh gitops       Argo CD, Velero, Flux's Helm and source controllers, and Redis (needs root if Redis, git or jq is missing)
#   install.sh policies     kube-router (needs root if ipset is missing)
#   install.sh go           Go, if this machine's is missing or too old
#   install.sh kvorum-0.7   the programs of Kvorum 0.7, for the upgrade tests
#   install.sh kvorum-0.7-optimized   the same with the release profile, for benchmarks
#
# KVORUM_KUBE_VERSION selects Kubernetes: 1.31 or 1.34 from conda-forge, or 1.38, which is compiled. The default is
# 1.34, or 1.38 if this machine cannot get it. The tests use the version that was installed last.
#
# The last line of output is the directory that holds the programs. Each directory
# beside this script is one part, built by its build.sh. A part is rebuilt only
# when the content of its directory changes.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
source "$here/packages.sh"
cache=${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}

main() {
  local wanted=${1:-all}
  case $wanted in
    etcd | kube | all | stores | helm | lint | faults | conformance | examples | clients | patroni) ;;
    benchmark | perf | cert-manager | prometheus | go | kvorum-0.7 | kvorum-0.7-optimized | publish | llvm-profdata | glibc) ;;
    test | test-slow | nextest | mdbook | browser | age | flux | gitops | policies | deny | old-helms | power-cuts | counts) ;;
    availability | kube-clients | switch | fleet | push | dist | convert | packages | qemu | kubeadm | dockerfile | envtest | minio) ;;
    *) fail "unknown tool set '$wanted': the sets are listed at the top of $0" ;;
  esac

  mkdir -p "$cache/bin"
  # One builder at a time: a second caller waits here and then finds it all done.
  exec 9>"$cache/lock"
  flock 9
  # Removes the leftovers of an interrupted build.
  rm -rf "$cache"/.[a-z]*

  case $wanted in test-slow | etcd | all) command -v curl >/dev/null || apt_install curl ;; esac
  case $wanted in test-slow | etcd | all) install_parts etcd etcd-3.5 x509-chains go-lookup; install_optional discovery ;; esac
  case $wanted in test-slow | etcd | all | age) install_parts zstd; install_go_program age ;; esac
  case $wanted in
    test-slow | etcd | all)
      need_programs zip
      lua5.1 -e 'require "cjson"' 2>/dev/null || apt_install lua5.1 lua-cjson
      ;;
  esac
  case $wanted in
    kube | all)
      need_programs curl
      install_packages
      install_parts etcd
      install_kubernetes coredns
      install_go_program helm helm3
      ;;
  esac
  case $wanted in
    all) install_go_program seaweedfs; install_parts prometheus ;;
    stores)
      need_programs curl npm openssl python3 ip:iproute2
      install_go_program seaweedfs
      install_parts azurite minio
      ;;
    power-cuts) need_programs mkfs.ext4:e2fsprogs xfs_io:xfsprogs ;;
    test) need_programs git; install_parts etcd nextest ;;
    test-slow) need_programs git openssl; install_parts nextest; install_go_program helm ;;
    helm) install_go_program helm ;;
    kube-clients) need_programs curl; install_parts etcd; install_kubernetes; install_go_program helm helm3 ;;
    switch) need_programs curl; install_parts etcd etcd-3.5 etcd-3.6 switch-trial; install_kubernetes ;;
    fleet) need_programs curl ip:iproute2 openssl; install_kubernetes ;;
    convert) install_parts etcd etcd-3.5 etcd-3.6 ;;
    packages) need_programs jq rpmbuild:rpm; install_parts cargo-deb; install_go_program helm ;;
    push) need_programs skopeo jq; install_go_program helm ;;
    publish) need_programs skopeo jq; install_go_program helm cosign ;;
    dist)
      need_programs skopeo jq rpmbuild:rpm socat ip:iproute2 gdb perf:linux-perf pgrep:procps
      install_parts registry cargo-deb
      install_go_program helm cosign
      ;;
    dockerfile) need_programs buildah debootstrap jq ip:iproute2; install_parts etcd ;;
    qemu) need_programs qemu-aarch64:qemu-user ip:iproute2 ;;
    perf) need_programs perf:linux-perf ;;
    counts)
      need_programs valgrind gdb git pgrep:procps
      /usr/bin/python3 -c "import grpc" 2>/dev/null || apt_install python3-grpcio
      ;;
    llvm-profdata | glibc) install_parts "$wanted" ;;
    kubeadm) install_parts kubeadm ;;
    minio) install_parts minio ;;
    flux) install_parts flux ;;
    gitops) need_programs git jq redis-server; install_parts argocd velero flux flux-helm ;;
    policies) need_programs ipset; install_parts kube-router ;;
    mdbook) install_parts mdbook ;;
    browser) need_programs chromium chromedriver:chromium-driver curl jq ;;
    faults) command -v strace >/dev/null || apt_install strace; install_parts clientv3-writer ;;
    availability)
      need_programs curl jq socat strace ip:iproute2 mkfs.ext4:e2fsprogs
      install_parts clientv3-writer etcd coredns kvorum-0.7
      ;;
    conformance)
      need_programs curl ip:iproute2
      install_parts etcd etcd-tests etcd-integration etcd-robustness kubernetes-tests apiserver-tests
      ;;
    examples)
      need_programs curl jq ip:iproute2 pip3:python3-pip javac:default-jdk-headless mvn:maven
      install_parts python java
      ;;
    envtest) install_kubernetes; install_parts envtest ;;
    clients)
      need_programs curl openssl ip:iproute2 pip3:python3-pip javac:default-jdk-headless mvn:maven
      install_parts etcd python java
      install_go_program go-clients
      ;;
    patroni)
      need_programs curl openssl ip:iproute2 pip3:python3-pip
      compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || apt_install postgresql
      install_parts etcd patroni
      ;;
    go) need_go; echo "$(go env GOROOT)/bin"; return ;;
    lint) need_programs git; install_parts lint machete; install_go_program actionlint helm ;;
    deny | old-helms | nextest | benchmark | cert-manager | prometheus | kvorum-0.7 | kvorum-0.7-optimized) install_parts "$wanted" ;;
  esac
  echo "$cache/bin"
}

install_parts() {
  local part
  for part in "$@"; do
    is_built "$part" || build "$part"
    link "$part"
  done
}

# install_kubernetes [coredns]: conda-forge's parts include CoreDNS. It is compiled only if the caller names it.
install_kubernetes() {
  case ${KVORUM_KUBE_VERSION:-} in
    1.31 | 1.34) install_parts "kube-$KVORUM_KUBE_VERSION" ;;
    1.38) install_parts kube "$@" ;;
    "")
      (install_parts kube-1.34) && return
      say "Kubernetes 1.34 is not available on this machine; using 1.38, which is compiled"
      install_parts kube "$@"
      ;;
    *) fail "KVORUM_KUBE_VERSION is '$KVORUM_KUBE_VERSION': use 1.31, 1.34 or 1.38" ;;
  esac
}

# A part counts as missing if it is empty, or if one of its linked programs has been deleted.
is_built() {
  local folder
  folder=$(folder_of "$1")
  compgen -G "$folder/*" >/dev/null && [[ -z $(find "$cache/bin" -lname "../${folder##*/}/*" -xtype l) ]]
}

# For parts whose build.sh needs Go only if conda-forge's build is not available.
install_go_program() {
  local part
  for part in "$@"; do
    is_built "$part" || need_go
  done
  install_parts "$@"
}

# Not every machine can install this part. Its test reports that it was skipped, or fails if CI is true.
install_optional() {
  (install_parts "$1") || say "$1 is not available on this machine; its test cannot run"
}

# The folder of a part is named after a hash of what the part is made from.
folder_of() {
  local hash
  hash=$(cd "$here/$1" && find -L . -type f -print0 | sort -z | xargs -0 cat | sha256sum | cut -c1-12)
  echo "$cache/$1-$hash"
}

# Builds in a temporary directory, so an interrupted build never looks complete.
build() {
  local part=$1 folder partial started=$SECONDS
  folder=$(folder_of "$part")
  partial=$(mktemp -d "$cache/.$part-XXXXXX")
  chmod 755 "$partial"

  [[ ! -f $here/$part/go.mod ]] || need_go
  say "building $part"
  if ! "$here/$part/build.sh" "$partial" >"$partial.log" 2>&1; then
    tail -n 30 "$partial.log" >&2
    rm -rf "$partial" "$partial.log"
    fail "building $part failed: its last lines are above"
  fi
  rm -f "$partial.log"
  rm -rf "$folder"
  mv -T "$partial" "$folder"
  say "built $part in $((SECONDS - started)) s"
}

# Replaces each link atomically. The links are relative because the nodes of
# tests/kube mount the cache at another path.
link() {
  local folder program
  folder=$(folder_of "$1")
  for program in "$folder"/*; do
    program=$(basename "$program")
    ln -sfn "../$(basename "$folder")/$program" "$cache/bin/.$program"
    mv -T "$cache/bin/.$program" "$cache/bin/$program"
  done
}

# CGO off makes static programs, which run in an image that holds nothing else.
# GOTOOLCHAIN=local keeps Go from fetching another version of itself.
need_go() {
  export CGO_ENABLED=0 GOTOOLCHAIN=local
  go_is_new_enough && return
  local toolchain
  toolchain=$(folder_of go)
  [[ -d $toolchain ]] || build go
  export PATH="$toolchain/go/bin:$PATH" GOROOT="$toolchain/go"
}

go_is_new_enough() {
  local wanted=1.26 found
  found=$(go env GOVERSION 2>/dev/null) || return 1
  [[ $(printf '%s\n' "$wanted" "${found#go}" | sort -V | head -n 1) == "$wanted" ]]
}

# need_programs PROGRAM[:PACKAGE]...: installs the Debian package of each missing program.
need_programs() {
  local entry missing=()
  for entry in "$@"; do
    command -v "${entry%:*}" >/dev/null || missing+=("${entry#*:}")
  done
  [[ ${#missing[@]} == 0 ]] || apt_install "${missing[@]}"
}

install_packages() {
  local package missing=()
  while read -r package; do
    # Some are called like their program, which may come from elsewhere.
    command -v "$package" >/dev/null && continue
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
  done <"$here/packages.txt"
  [[ ${#missing[@]} == 0 ]] || apt_install "${missing[@]}"
}

say() { printf '%s %s\n' "$(date +%T)" "$*"; }

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

main "$@"
