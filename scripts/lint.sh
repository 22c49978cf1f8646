#!/usr/bin/env bash
# lint.sh: runs all checks, and fails at the end if any of them failed.
set -uo pipefail
GO=${GO:-go}
GOFLAGS="$("$GO" env GOFLAGS) -trimpath"
export CGO_ENABLED=0 GOFLAGS # as weave is built, so that both share the build cache
export GOGC=400 GOMEMLIMIT=3GiB # the linters would spend much of their time collecting garbage
bad=0

step() { # name, command...
  local name=$1
  shift
  local out
  local code=0
  out=$("$@" 2>&1) || code=$?
  out=$(grep -v '^go: downloading ' <<<"$out") # not a finding: a fresh machine must download modules
  if [ "$code" -eq 0 ] && [ -z "$out" ]; then
    echo "ok    $name"
  else
    echo "FAIL  $name"
    printf '%s\n' "$out"
    bad=1
  fi
}

gofumpt=$(scripts/gotool.sh "${GOFUMPT:?}") || exit 1
staticcheck=$(scripts/gotool.sh "${STATICCHECK:?}") || exit 1
scripts/tools.sh shellcheck pyflakes3 || exit 1
node=$(node --version 2>/dev/null)
if [[ ! $node =~ ^v([0-9]+) ]] || ((BASH_REMATCH[1] < 26)); then
  echo "The check of JavaScript needs Node.js 26 or later with npm, and this machine has ${node:-none}. Install it from https://nodejs.org and try again." >&2
  exit 1
fi
eslint=10.17.0
export ESLINT_DIR=${XDG_CACHE_HOME:-$HOME/.cache}/weave/eslint-$eslint # outside the module, because its packages contain Go files
if [ ! -x "$ESLINT_DIR/node_modules/.bin/eslint" ]; then
  npm install --prefix "$ESLINT_DIR" --loglevel error --ignore-scripts --no-audit --no-fund "eslint@$eslint" @eslint/js@10.0.1 globals@17.16.0 || exit 1
fi

mapfile -t files < <(find . -name '*.go' -not -path './.*' -not -name '*.pb.go')
step gofumpt "$gofumpt" -l "${files[@]}"
step "go vet" "$GO" vet -tags scale,vm ./...
step staticcheck "$staticcheck" ./...
for module in bench examples/redis; do
  step "go vet in $module" "$GO" -C $module vet ./...
  step "staticcheck in $module" env -C $module "$staticcheck" ./...
done
step stylecheck "$GO" run ./scripts/stylecheck ab4b9350 # the last release before this check
step pyflakes pyflakes3 examples/redis
older='/(vm/init|debian-root|gotool|kubernetes)\.sh$' # than this check
mapfile -t files < <(find . -name '*.sh' -not -path './.*' -not -path './bin/*' -not -path './dist/*' | grep -Ev "$older")
step shellcheck shellcheck .ci/run "${files[@]}"
step eslint "$ESLINT_DIR/node_modules/.bin/eslint" --config scripts/eslint.config.mjs internal/view/ui/page scripts/eslint.config.mjs
exit $bad
