#!/usr/bin/env bash
# stage.sh WEAVE DIR: a directory with all that is installed, as the archive has it. install.sh there does it.
#
# The manual page and the completion come from the program. RUNNABLE is one for this machine, where WEAVE is for another.
set -euo pipefail
cd "$(dirname "$0")/.."
weave=$1 dir=$2
runnable=$(realpath "${RUNNABLE:-$weave}")
rm -rf "$dir"
mkdir -p "$dir/completion"
cp -R packaging/install.sh packaging/weave.conf packaging/apparmor-profile packaging/systemd packaging/scripts packaging/monitoring "$dir"
[ "$weave" != /dev/null ] || exit 0 # to uninstall
install -m 755 "$weave" "$dir/weave"
says() { env -i HOME='~' "$runnable" "$@"; } # defaults in the help depend on the environment
says manpage >"$dir/weave.1"
for shell in bash zsh fish; do says completion $shell >"$dir/completion/weave.$shell"; done
scripts/notices.sh >"$dir/copyright"
