# shellcheck shell=bash
# migration.sh: takes two hosts through docs/migration.md, with a reboot after each step. test-packages.sh sources it.
#
# A unit like that of Weave Net's manual runs the stand-in of netns-tests/weavenet. Another unit requires it, as an application's would.
# shellcheck disable=SC2016 # the hosts' shells expand what is in single quotes
: "${tmp:?}" "${import_images:?}" "${install_new:?}"

migration_files() {
  local dir=$tmp/packages/migration
  mkdir "$dir"
  CGO_ENABLED=0 "$GO" build -trimpath -o "$dir" ./netns-tests/weavenet/weaver
  printf '#!/bin/sh\nuntil grep -q ^ethwe /proc/net/route; do sleep 0.2; done\nexec "$@"\n' | install /dev/stdin "$dir/w"
  install /dev/stdin "$dir/script" <<'END'
#!/bin/sh -e
[ "$1" = launch ] || exec docker stop weave
shift 2
docker rm weave || true
docker run -d --name weave --privileged --net host --pid host --volumes-from weavedb -e WEAVE_PASSWORD -v /run/weave:/var/run/weave \
  -v /run/docker.sock:/var/run/docker.sock -v /packages/migration/weaver:/home/weave/weaver --entrypoint /home/weave/weaver busybox \
  --nickname "$(hostname)" --ipalloc-range 10.32.0.0/12 --dns-listen-address 172.17.0.1:53 --http-addr 127.0.0.1:6784 \
  --docker-bridge docker0 -H unix:///var/run/weave/weave.sock --proxy ${WEAVE_NO_FASTDP:+--no-fastdp} "$@"
until busybox wget -qO- 127.0.0.1:6784/status; do sleep 0.2; done
END
  cat >"$dir/weave.service" <<'END'
[Unit]
Requires=docker.service
After=docker.service
[Service]
EnvironmentFile=/etc/weave-net.env
ExecStartPre=/usr/local/bin/weave launch --no-restart $PEERS
ExecStart=/usr/bin/docker attach weave
ExecStop=/usr/local/bin/weave stop
[Install]
WantedBy=multi-user.target
END
  printf '[Unit]\nRequires=weave.service\nAfter=weave.service\n[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >"$dir/app.service"
}

start_weave_net() { # host
  booted "$1"
  shell "$1" "engine=docker; $import_images
    printf 'PEERS=10.99.0.$((3 - ${1#host}))\nWEAVE_PASSWORD=the-old-password\n' >/etc/weave-net.env
    cd /packages/migration; cp script /usr/local/bin/weave; cp ./*.service /etc/systemd/system
    docker create --name weavedb -v /weavedb nginx
    systemctl enable --now docker weave app
    docker run -d --name web --restart always --stop-timeout 0 -h $1-web.weave.local --dns 172.17.0.1 -v \$PWD/w:/w/w --entrypoint /w/w nginx httpd -f -h /www"
}

# The containers reach each other by name, and at their first addresses.
webs_answer() {
  await shell host1 'docker exec web timeout 2 sh -c "nslookup -type=a host2-web.weave.local | grep 10.40.0.0 && wget -qO- 10.40.0.0"'
  await shell host2 'docker exec web timeout 2 sh -c "nslookup -type=a host1-web.weave.local | grep 10.32.0.1 && wget -qO- 10.32.0.1"'
}

# migration_step runs a script, which must disturb neither the container nor the application. The test must hold before and after a reboot.
migration_step() { # host, script, test
  local before runs='systemctl is-active app; systemctl show -P MainPID app; docker inspect -f "{{.State.Pid}}" web'
  before=$(shell "$1" "$runs")
  shell "$1" "$2; $3"
  webs_answer
  diff <(echo "$before") <(shell "$1" "$runs")
  restart_host "$1"
  await shell "$1" "$runs; $3"
  webs_answer
}

test_migration() {
  local install state='docker container inspect -f "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}" weave'
  local on_weave_net="$state | grep -x 'running no'; systemctl is-active weave; systemctl is-enabled weave; systemctl cat weave | grep 'weave-net launch'"
  local on_weave='weave status; systemctl is-active weave'
  install=$(awk '/^```/ { block = $0 == "```bash"; next } block' docs/migration.md)$'\n'$install_new
  require "migration: the stand-in builds" migration_files
  start_hosts migration 2
  require "migration: a unit starts Weave Net" each "host1 host2" start_weave_net
  require "migration: containers answer on Weave Net" webs_answer
  require "migration: the installation" migration_step host2 "$install" "$on_weave_net"
  require "migration: the gateway" migration_step host1 "$install; weave migrate --gateway" "$on_weave; $state | grep running"
  require "migration: a move" migration_step host2 'weave migrate' "$on_weave; $state | grep -x 'exited no'"
  require "migration: a return" migration_step host2 'weave migrate --back' "$on_weave_net"
  require "migration: a second move" on host2 weave migrate
  require "migration: the gateway's move" migration_step host1 'weave migrate' "$on_weave"
  check "migration: the finish" migration_step host2 'weave migrate --finish' \
    "$on_weave; [ -z \"\$(find /etc/systemd /run/systemd/system -name '*weave*'; docker ps -aqf name=weave)\" ]"
}
