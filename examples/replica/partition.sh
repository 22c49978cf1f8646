#!/bin/sh
# Cuts off the leader of three replicas. It is the test of lab.yaml.
set -eu
eventually() { for _ in $(seq 300); do "$@" && return; sleep 0.1; done; echo "timed out: $*" >&2; exit 1; }
write() { value=$1; shift; for leader; do curl -fs -d "$value" "http://$leader/" && return; done; return 1; }
has() { curl -fs "http://$1/" | grep -qx "$2"; }

eventually write first n1 n2 n3
old=$leader

weave lab cut "$old"
# shellcheck disable=SC2046 # one argument for each node
eventually write second $(echo n1 n2 n3 | sed "s/$old//")
if write third "$old"; then echo "$old confirmed a write alone" >&2; exit 1; fi
weave lab status --json | jq -e '.dropped.cut > 0'

weave lab heal
for node in n1 n2 n3; do eventually has "$node" first; eventually has "$node" second; done
