# A Redis server and its replica. The tests beside this file start the lab in a temporary directory, into which they write redis.conf.
x-redis: &redis
  ready: redis-cli ping
  ports: [6379]
nodes:
  primary:
    <<: *redis
    command: redis-server redis.conf --dir $WEAVE_LAB_DATA --repl-diskless-sync-delay 0
  replica:
    <<: *redis
    command: redis-server redis.conf --dir $WEAVE_LAB_DATA --replicaof primary 6379
on-crash: fail
