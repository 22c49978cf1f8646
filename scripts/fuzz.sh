#!/usr/bin/env bash
# fuzz.sh TIME: runs the property tests with a new seed, then each fuzz target for TIME.
set -euo pipefail
GO=${GO:-go}
export RAPID_SEED=${RAPID_SEED:-$(od -An -N7 -tu8 /dev/urandom | tr -d ' ')}
mapfile -t properties < <(find . -name '*_test.go' -exec awk '
  /^func Test/ { name = $2; sub(/\(.*/, "", name) }
  /rapid\.Check\(|RAPID_SEED/ && name != "" { dir = FILENAME; sub(/\/[^\/]*$/, "", dir); print dir, name; name = "" }
  /^}/ { name = "" }' {} + | sort -u)
echo "== ${#properties[@]} property tests with RAPID_SEED=$RAPID_SEED"
names=$(printf '%s\n' "${properties[@]#* }" | paste -sd '|')
printf '%s\n' "${properties[@]% *}" | sort -u | xargs "$GO" test -vet=off -count=1 -run "^($names)\$"
while IFS=: read -r file name; do
  echo "== $name in $(dirname "$file")"
  "$GO" test -run '^$' -fuzz "^$name\$" -fuzztime "${1:-10s}" "./$(dirname "$file")"
done < <(grep -rhoH --include='*_test.go' -E '^func Fuzz[A-Za-z0-9_]+' . | sed -E 's|^\./||; s|:func |:|')
