#!/usr/bin/env bash
# notices.sh: prints the licences of the libraries in the program, which every package, image and plugin must contain.
#
# Equal texts appear once, below the names of their libraries. The Mozilla Public License also requires saying where the source is.
set -euo pipefail
GO=${GO:-go}
export LC_ALL=C
cd "$(dirname "$0")/.."

modules=$(
  printf 'Go\t%s\t%s\n' "$("$GO" env GOVERSION)" "$("$GO" env GOROOT)"
  for arch in amd64 arm64; do
    CGO_ENABLED=0 GOOS=linux GOARCH=$arch "$GO" list -deps \
      -f '{{with .Module}}{{if not .Main}}{{with or .Replace .}}{{printf "%s\t%s\t%s" .Path .Version .Dir}}{{end}}{{end}}{{end}}' ./cmd/weave || exit
  done | sort -u
)
declare -A owners texts
order=() sources=
while IFS=$'\t' read -r name version from; do
  text=$(find "$from" -maxdepth 1 -type f \( -iname 'LICEN[CS]E*' -o -iname 'COPYING*' -o -iname 'NOTICE*' -o -name PATENTS \) | sort | xargs -r -d '\n' cat)
  if [ -z "$text" ]; then
    echo "$name has no licence in $from: see what its terms are" >&2
    exit 1
  fi
  if [[ $text == *"Mozilla Public License"* ]]; then
    sources+=$'\n'"$name $version"$'\n'"  https://${name%/v[0-9]*}"$'\n'"  go mod download -json $name@$version"$'\n'
  fi
  sum=$(sha256sum <<<"$text")
  [ -n "${owners[$sum]:-}" ] || order+=("$sum")
  owners[$sum]+="$name $version"$'\n'
  texts[$sum]=$text
done <<<"$modules"

echo "weave contains these works, under the terms below their names."
if [ -n "$sources" ]; then
  echo
  echo "The following are under the Mozilla Public License, and weave contains them unchanged. Their source is at the address below"
  echo "each name. The command fetches exactly the version that weave contains, and prints its directory."
  printf %s "$sources"
fi
for sum in "${order[@]}"; do
  printf '\n%s\n%s\n%s\n' "----------------------------------------" "${owners[$sum]}" "${texts[$sum]}"
done
