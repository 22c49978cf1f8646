#!/usr/bin/env bash
# version.sh [revision]: prints the number of the release, as 'weave version' does.
#
# With "revision" it prints what follows that number in the version of a .deb or an .rpm: the time and name of the commit, or 0 without
# git. Both dpkg and rpm sort the revision of a later commit higher.
set -euo pipefail
cd "$(dirname "$0")/.."
case ${1:-} in
"") sed -n 's/^var Version = "\(.*\)"$/\1/p' internal/api/version.go | grep . ;;
revision)
  if [ -e .git ] && commit=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h --abbrev=7 2>/dev/null); then
    [ -z "$(git status --porcelain --untracked-files=no)" ] || commit+=.dirty
  fi
  echo "${commit:-0}"
  ;;
*) echo "usage: version.sh [revision]" >&2 && exit 1 ;;
esac
