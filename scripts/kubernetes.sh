#!/usr/bin/env bash
# kubernetes.sh: prints the path of the Kubernetes binaries for the tests in netns-tests/kube.
#
# WEAVE_KUBERNETES is used if it is set: a directory with etcd, kubelet and the others, or one binary that contains them all. Otherwise the
# binaries are installed into the cache once: from conda-forge if micromamba is installed, or else built from their Go modules.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
if [ -n "${WEAVE_KUBERNETES:-}" ]; then
  realpath -e "$WEAVE_KUBERNETES"
  exit
fi
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/kubernetes
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9

packaged=1.34.3
prefix=$cache/conda-forge-$packaged
if [ ! -e "$prefix/complete" ] && command -v micromamba >/dev/null; then
  echo "Installing Kubernetes $packaged from conda-forge into $prefix …" >&2
  rm -rf "$prefix"
  if log=$(micromamba create -y -q -p "$prefix" --override-channels -c conda-forge kubernetes-{server,node,client}=$packaged etcd 2>&1); then
    touch "$prefix/complete"
  else
    printf '%s\nmicromamba could not install Kubernetes.\n' "$(tail -20 <<<"$log")" >&2
  fi
fi
if [ -e "$prefix/complete" ]; then
  echo "$prefix/bin"
  exit
fi

source=netns-tests/kube/kubernetes
version=$(awk '$1 == "k8s.io/kubernetes" { print $2; exit }' $source/go.mod)
program=$cache/$version-$(cat $source/go.mod $source/main.go | sha256sum | cut -c1-12)
if [ ! -x "$program" ]; then
  echo "Building Kubernetes $version into $cache: twelve minutes on two processors, once …" >&2
  IFS=. read -r major minor _ <<<"${version#v}"
  CGO_ENABLED=0 nice -n 19 "$GO" build -C $source ${WEAVE_KUBERNETES_FLAGS:-} -trimpath -o "$program.new" -ldflags "-s -w \
    -X k8s.io/component-base/version.gitVersion=$version -X k8s.io/component-base/version.gitMajor=$major -X k8s.io/component-base/version.gitMinor=$minor \
    -X k8s.io/client-go/pkg/version.gitVersion=$version"
  mv "$program.new" "$program"
fi
echo "$program"
