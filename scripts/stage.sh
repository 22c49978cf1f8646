#!/usr/bin/env bash
# stage.sh WEAVE DIR: a directory with all that is installed, as the archive has it. install.sh there does it.
#
# The manual page and the completion come from the program. RUNNABLE is one for this machine, where WEAVE is for another.
set -euo pipefail
GO=${GO:-go}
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

# Licences of what the program is made of. Equal texts stand there once, below all whose they are.
declare -A owners texts
order=()
while IFS=$'\t' read -r name from; do
  text=$(find "$from" -maxdepth 1 -type f \( -iname 'LICEN[CS]E*' -o -iname 'COPYING*' -o -iname 'NOTICE*' -o -name PATENTS \) | LC_ALL=C sort | xargs -r cat)
  if [ -z "$text" ]; then
    echo "$name has no licence in $from: see what its terms are" >&2
    exit 1
  fi
  sum=$(sha256sum <<<"$text")
  [ -n "${owners[$sum]:-}" ] || order+=("$sum")
  owners[$sum]+="$name"$'\n'
  texts[$sum]=$text
done < <(
  printf 'Go\t%s\n' "$("$GO" env GOROOT)"
  CGO_ENABLED=0 "$GO" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}{{"\t"}}{{.Dir}}{{end}}{{end}}' ./cmd/weave | LC_ALL=C sort -u
)
{
  echo "weave contains these works, under the terms below their names."
  for sum in "${order[@]}"; do
    printf '\n%s\n%s\n%s\n' "----------------------------------------" "${owners[$sum]}" "${texts[$sum]}"
  done
} >"$dir/copyright"
