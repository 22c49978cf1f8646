#!/usr/bin/env bash
# test-as-user.sh DIR PATTERN: runs the matching namespace tests as an ordinary user, and prints events as `go test -json` does.
# NETNS_TESTS is the compiled netns-tests, below DIR.
# Without root it does nothing, as the tests have then run as a user already. It does not change the machine: the /dev/net/tun that users
# may open exists only in a private mount namespace.
set -uo pipefail
GO=${GO:-go}
dir=$1
package=$("$GO" list -m)/netns-tests-as-user
user=65534

skip() {
  local event='{"Action":"%s","Package":"'$package'","Test":"TestSmoke"%s}\n'
  # shellcheck disable=SC2059
  printf "$event" run ""
  # shellcheck disable=SC2059
  printf "$event" output ",\"Output\":\"    the pass as an ordinary user was left out: $1\\\\n\""
  # shellcheck disable=SC2059
  printf "$event" skip ""
  exit 0
}

[ "$(id -u)" -eq 0 ] || exit 0
command -v setpriv >/dev/null && command -v unshare >/dev/null || skip "setpriv and unshare are needed (package util-linux)"
tool=$("$GO" tool -n test2json 2>/dev/null) || skip "go tool test2json is missing"
chmod -R a+rX "$dir"
install -d -m 700 -o $user -g $user "$dir/home" "$dir/dev"

# Inside the mount namespace: make /dev/net/tun accessible to all users, then drop privileges.
inside='
set -e
mount -t tmpfs -o mode=755 tmpfs "$1/dev"
if [ "$(stat -c %a /dev/net/tun 2>/dev/null)" != 666 ]; then
  mknod "$1/dev/tun" c 10 200
  chmod 666 "$1/dev/tun"
  mount --bind "$1/dev/tun" /dev/net/tun
fi
cd /
exec setpriv --reuid='$user' --regid='$user' --clear-groups env HOME="$1/home" TMPDIR="$1/home" WEAVE_BIN="$WEAVE_BIN" \
  "$NETNS_TESTS" -test.v=test2json -test.run "$2" -test.timeout 5m'
if ! unshare --mount --propagation private true 2>/dev/null; then
  skip "no mount namespace can be made here"
fi
unshare --mount --propagation private sh -c "$inside" sh "$dir" "$2" 2>&1 | "$tool" -t -p "$package"
