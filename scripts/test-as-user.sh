#!/usr/bin/env bash
# test-as-user.sh COMMAND…: runs a test binary below TEST_DIR as an ordinary user.
#
# It does not change the machine: the /dev/net/tun that users may open exists only in a private mount namespace.
set -euo pipefail
[ "$(id -u)" -eq 0 ] || exec "$@"
user=65534 dir=$TEST_DIR/user
install -d -m 755 "$dir" "$dir/dev"
install -d -m 700 -o $user -g $user "$dir/home"
chmod a+rx "$1" "$WEAVE_BIN"
# shellcheck disable=SC2016 # for the inner shell
exec unshare --mount --propagation private sh -ec '
  user=$1 dir=$2
  shift 2
  mount -t tmpfs -o mode=755 tmpfs "$dir/dev"
  mknod -m 666 "$dir/dev/tun" c 10 200
  mount --bind "$dir/dev/tun" /dev/net/tun
  cd /
  exec setpriv --reuid="$user" --regid="$user" --clear-groups env HOME="$dir/home" TMPDIR="$dir/home" "$@"' sh $user "$dir" "$@"
