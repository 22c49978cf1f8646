#!/usr/bin/env bash
# module.sh PATH: changes the module path, in go.mod and in every import.
#
# go.mod is the only source of the path; scripts and tests read it from there.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
new=${1:?which path? For example: scripts/module.sh example.org/weave}
old=$("$GO" list -m)
[ "$old" != "$new" ] || exit 0
"$GO" mod edit -module "$new"
"$GO" -C bench mod edit -module "$new/bench" -droprequire "$old" -dropreplace "$old" -require "$new@v0.0.0" -replace "$new=../"
"$GO" -C bench/nebula mod edit -module "$new/bench/nebula"
quoted=$(printf '%s' "$old" | sed 's/[.[\*^$|]/\\&/g')
# Each import has its own line, with or without a name. Generated files are skipped: they import no package of this module, and their
# descriptors must not change.
find . -name '*.go' -not -name '*.pb.go' -not -path './.*' -exec \
  sed -i -E "s|^(import )?(\s*([A-Za-z_.][A-Za-z0-9_]* )?)\"$quoted(/[^\"]*)?\"\$|\1\2\"$new\4\"|" {} +
for dir in . bench; do "$GO" -C $dir fmt ./... >/dev/null; done # imports are sorted by path
"$GO" build -o /dev/null ./cmd/weave
