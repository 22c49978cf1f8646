# Cuts off the leader of three replicas. Run it with: weave lab --file lab.yaml
nodes:
  n1..n3:
    command: replica $WEAVE_LAB_NODES
    ready: curl -fs http://localhost
on-crash: fail
test: ./partition.sh
