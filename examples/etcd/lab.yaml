# Cuts off etcd's leader, restarts it, and checks that no confirmed write is lost. Run it with: weave lab --file lab.yaml
nodes:
  n1..n3:
    command: >
      etcd --name $WEAVE_LAB_NODE --data-dir $WEAVE_LAB_DATA/etcd
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$WEAVE_LAB_NODE:2379
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$WEAVE_LAB_NODE:2380
      --initial-cluster n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380
    ready: etcdctl endpoint health
on-crash: fail
test: |
  ask() { node=$1; shift; etcdctl --endpoints "$node:2379" --command-timeout 2s "$@"; }
  put() { ask "$1" put "$2" value >/dev/null 2>&1 && confirmed="$confirmed $2"; }
  for n in n1 n2 n3; do until put $n before-$n; do sleep 1; done; done
  until [ -n "$leader" ]; do
    for n in n1 n2 n3; do if ask $n endpoint status | grep -q true; then leader=$n; else follower=$n; fi; done
  done
  weave lab cut $leader
  if put $leader alone; then echo "$leader confirmed a write alone"; exit 1; fi
  for _ in $(seq 30); do put $follower during && break; done
  weave lab heal
  weave lab restart $leader
  for key in $confirmed during; do
    for n in n1 n2 n3; do ask $n --command-timeout 20s get $key | grep -q value || { echo "$n has lost $key"; exit 1; }; done
  done
  echo "all nodes have$confirmed"
