#!/usr/bin/env bash
# test-group.sh engine|release|crowd: prints the pattern that selects a slow group of netns-tests.
set -euo pipefail
sed -n "s/^\t$1Tests *= \"\(.*\)\"\$/\1/p" "$(dirname "$0")/../netns-tests/main_test.go" | grep .
