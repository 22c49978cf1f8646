# shellcheck shell=bash disable=SC2016 # the hosts' shells expand what is in single quotes
# starts.sh: the three ways to start weave, in one network. test-packages.sh sources it after stories.sh.
#
#   host1   root types 'weave launch'; Docker restarts two containers
#   host2   root edits weave.conf and uses systemctl; the same containers
#   host3   a user has only the program, in ~/bin; two Quadlets
#
# All three begin on the previous release. They kill a session's processes at its logout. Each command runs in a login session of its own.
: "${tmp:?}" "${range:?}" "${install_new:?}" "${install_previous:?}" "${previous:?}" "${import_images:?}" "${version:?}" "${arch:?}"
hosts="host1 host2 host3"

# login runs a script in a login session of the daemon's owner. systemctl talks to that user's manager, and $conf is the unit's file.
login() { # host, script
  if [ "$1" = host3 ]; then
    on host3 runuser -l anna -c 'set -e; PATH=~/bin:$PATH conf=~/.config/weave/weave.conf engine=podman
      systemctl() { command systemctl --user "$@"; }'$'\n'"$2"
  else
    on "$1" runuser -l root -c 'set -e; conf=/etc/weave/weave.conf engine=docker'$'\n'"$2"
  fi
}

prepare_start() { # host
  booted "$1"
  shell "$1" 'printf "[Login]\nKillUserProcesses=yes\nKillExcludeUsers=\n" | install -Dm 644 /dev/stdin /etc/systemd/logind.conf.d/kill.conf
    systemctl restart systemd-logind'
  if [ "$1" = host3 ]; then
    shell host3 'systemctl disable --quiet --now docker.socket docker containerd
      systemctl --global mask --quiet podman-user-wait-network-online.service # nothing here reaches network-online.target'
    add_anna host3
    login host3 'chmod 700 ~; install -D /packages/previous-program ~/bin/weave'
  else
    shell "$1" "$install_previous"
  fi
  login "$1" "$import_images"
}

start_each_way() {
  login host1 "weave launch --ipalloc-range $range --password-file /packages/password --nickname typed | grep -Ex '[0-9a-f]{64}'"
  login host2 "printf '%s\n' 'ipalloc-range = $range' 'password-file = /packages/password' 'peer = host1' >>\$conf; systemctl enable --now weave
    weave prime --wait 1m"
  login host3 "WEAVE_PASSWORD=\$(cat /packages/password) weave launch --ipalloc-range $range --runtime=podman host1"
}

start_containers() { # host
  if [ "$1" != host3 ]; then
    login "$1" "for name in $1-a $1-b; do docker run -d --name \$name --restart always --stop-timeout 0 --network weave nginx; done"
    return
  fi
  # Restart= would hide a start that weave fails. For ExecStartPre=, see "Failed starts" in docs/reference/podman.md.
  login host3 'quadlet() {
      printf "%s\n" [Container] Image=localhost/nginx "ContainerName=$1" "$2" StopSignal=SIGKILL \
        [Service] "ExecStartPre=podman unshare true" [Install] WantedBy=default.target |
        install -Dm 644 /dev/stdin ~/.config/containers/systemd/$1.container
    }
    quadlet host3-a Network=weave; quadlet host3-b Label=weave=true
    systemctl daemon-reload; systemctl start host3-a host3-b'
}

in_unit() { # host: the only daemon is the unit's, and has this release and the range
  login "$1" 'systemctl is-active weave; test "$(pgrep -f "^[^ ]*weave launch")" = "$(systemctl show -P MainPID weave)"'
  has_version login "$1" 'weave version'
  says "Range: $range" login "$1" 'weave status'
}

all_answer() {
  on host1 docker exec host1-a sh -ec 'for name in host1-b host2-a host2-b host3-a host3-b; do
    [ "$(timeout 3 wget -qO- $name)" = "hello from web" ] || { echo "no answer from $name"; exit 1; }; done'
}

all_back() {
  local host
  if ! await all_answer; then
    # A summary keeps the first lines of a failure, so Podman's errors come first.
    shell host3 'journalctl -b -o short-precise _UID=1000 | grep -E "Error|Failed with" | tail -n 8 | cut -c 8-330' || true
    for host in $hosts; do login "$host" '$engine ps -a; weave status connections; weave log | tail -n 15 | cut -c 17-250' || true; done
    return 1
  fi
  each "$hosts" in_unit
  says "typed" on host1 weave report -f '{{.Router.NickName}}'
  each "$hosts" login 'weave status | grep "Encryption: enabled"'
}

then_all_back() { # command…
  "$@"
  all_back
}

has_ttl() { says "TTL: $2" login "$1" 'weave status'; } # host, seconds

edit_and_restart() { # host, seconds, command
  login "$1" "mkdir -p \${conf%/*}; touch \$conf; sed -i /^dns-ttl/d \$conf; echo 'dns-ttl = $2' >>\$conf; $3"
  has_ttl "$1" "$2"
}

refuses_mistake() { # host
  login "$1" 'before=$(systemctl show -P MainPID weave)
    refused() { echo "$1" >>$conf; if weave restart 2>~/said; then exit 1; fi; sed -i "\$d" $conf; grep -e "$2" ~/said; }
    refused "dns-tll = 5" "did you mean dns-ttl"; refused "host = 192.0.2.1" "--host is from $conf line"
    test $before = $(systemctl show -P MainPID weave)'
}

# keeps_password takes host2's file away, then only its password, and gives them back.
keeps_password() {
  login host2 'mv $conf /tmp/conf; if weave restart; then exit 1; fi; weave status
    grep -v ^password /tmp/conf >$conf; weave restart; weave status >~/said; mv /tmp/conf $conf; weave restart; grep "Encryption: enabled" ~/said'
}

# stops_agree stops the daemon with each command, and starts it with the other. The last start has to last through the next boot.
stops_agree() { # host
  login "$1" 'systemctl stop weave; if weave status; then exit 1; fi
    weave launch --resume 2>&1 | grep "^From $conf: .*dns-ttl=8"; systemctl is-active weave
    code=0; weave launch || code=$?; test $code = 3
    weave stop; test "$(systemctl is-active weave)" = inactive; systemctl start weave'
}

# fails_cleanly launches a daemon that dies as it starts. The unit must not go back to the launch before.
fails_cleanly() {
  shell host1 'weave stop; cp /var/lib/weave/weave.options /tmp/options
    if weave launch --host 192.0.2.1 2>/tmp/said; then exit 1; fi
    cat /tmp/said; grep -q "weave died as it started" /tmp/said; grep -q 192.0.2.1 /tmp/said
    test "$(systemctl is-active weave)" = inactive; cmp /tmp/options /var/lib/weave/weave.options; weave restart'
}

# falls_back forbids the unit to execute the program. The daemon then runs under a supervisor, until a restart finds the unit working.
falls_back() { # host
  login "$1" 'dropin=${XDG_RUNTIME_DIR:?}/systemd/user/weave.service.d; [ $engine = podman ] || dropin=/run/systemd/system/weave.service.d
    printf "[Service]\nNoExecPaths=%s\n" "$(command -v weave)" | install -Dm 644 /dev/stdin $dropin/deny.conf; systemctl daemon-reload
    outside() {
      "$@" 2>~/said || { cat ~/said; exit 1; }
      test "$(grep -c "will not start at boot" ~/said)" = 1; weave status | grep "TTL: 8"; test "$(systemctl is-active weave)" = inactive
    }
    outside weave restart; outside weave restart; weave stop; outside weave launch --resume
    rm -r $dropin; systemctl daemon-reload; weave restart'
  in_unit "$1"
}

# pauses_without_program kills a daemon whose program is gone. Only the first restart comes at once.
pauses_without_program() { # host
  login "$1" 'program=$(command -v weave); restarts() { systemctl show -P NRestarts weave; }
    before=$(restarts); mv $program $program.away; began=$SECONDS; kill -KILL $(systemctl show -P MainPID weave)
    until [ $(restarts) -ge $((before + 3)) ]; do sleep 0.1; done
    mv $program.away $program; echo "three restarts in $((SECONDS - began)) s"; test $((SECONDS - began)) -ge 3'
  await in_unit "$1"
}

# continues_unsaved drops an option while the saved launch cannot be changed, and kills the daemon.
continues_unsaved() {
  shell host1 'options=/var/lib/weave/weave.options; weave stop; weave launch --resume --trusted-subnets 10.99.0.0/24; weave stop
    mount --bind -o ro $options $options; weave launch --resume --trusted-subnets ""
    daemon=$(systemctl show -P MainPID weave); kill -KILL $daemon; while kill -0 $daemon 2>/dev/null; do sleep 0.05; done'
  await says "cannot save this launch" on host1 weave status
  says "TrustedSubnets: none" on host1 weave status
  shell host1 'umount /var/lib/weave/weave.options'
  await shell host1 'test -e /var/lib/weave/weave.boot && ! grep 10.99.0.0 /var/lib/weave/weave.options'
}

# reboot_loaded reboots all hosts beside busy processes. The user's daemon also starts later than Podman waits for an answer.
reboot_loaded() {
  local n
  login host3 'printf "[Service]\nExecStartPre=/bin/sleep 15\n" | install -Dm 644 /dev/stdin ~/.config/systemd/user/weave.service.d/slow.conf'
  each "$hosts" power_off
  for ((n = 0; n < $(nproc); n++)); do timeout 20 sh -c 'while :; do :; done' & done
  each "$hosts" boot
  each "$hosts" booted
  all_back
  login host3 'rm -r ~/.config/systemd/user/weave.service.d; systemctl daemon-reload'
}

quadlet_waits_for_restart() {
  login host3 'mkdir -p $XDG_RUNTIME_DIR/systemd/user/weave.service.d; cd $XDG_RUNTIME_DIR/systemd/user
    printf "[Service]\nExecStartPre=/bin/sleep 3\n" >weave.service.d/slow.conf; systemctl daemon-reload; systemctl restart --no-block weave
    until [ "$(systemctl show -P SubState weave)" = start-pre ]; do sleep 0.1; done
    systemctl restart host3-a host3-b; rm -r weave.service.d; systemctl daemon-reload'
}

upgrade_start() { # host
  if [ "$1" = host3 ]; then
    login host3 'install /packages/program ~/bin/weave; weave restart'
  else
    shell "$1" "$install_new" # dpkg must not ask about the edited weave.conf
  fi
}

reboot_hosts() {
  each "$hosts" power_off
  each "$hosts" boot
  each "$hosts" booted
}

invitation() { on host1 weave invite | cut -d ' ' -f 4; } # prints one that admits a single host

# become_ephemeral makes a host leave, and join again as docs/automate.md says.
become_ephemeral() { # host
  if [ "$1" = host3 ]; then
    login host3 "systemctl stop host3-a host3-b; weave leave; weave join --ephemeral --runtime=podman $(invitation)"
  else
    login "$1" "docker rm -f $1-a $1-b; weave leave; INVITATION=$(invitation)
$(awk '/^## Short-lived/ { found = 1 } found && /^```/ { fences++; next } fences == 1' docs/automate.md)"
  fi
  start_containers "$1"
}

never_leaves() { # host
  login "$1" 'weave restart; systemctl restart weave; systemctl stop weave; systemctl start weave; ! weave log | grep "has left its network"'
}

is_alone() { # host1 knows no other host, and has no problem
  on host1 weave hosts | awk '{ print } /host[23]/ { found = 1 } END { exit found }' &&
    on host1 weave status --all-hosts --json | jq -e 'map(.Problems[]) | debug | length == 0'
}

# leave_at_shutdown powers the ephemeral hosts off. One container still needs the network a second after its stop signal.
leave_at_shutdown() {
  on host2 docker run -d --name last --network weave busybox sh -c 'trap "sleep 1; wget -qO- host1-a; exit" TERM; sleep 1000 & wait'
  each "host2 host3" power_off
  await is_alone
}

return_at_boot() {
  each "host2 host3" boot
  each "host2 host3" booted
  all_back
  each "host2 host3" login 'weave log | grep "has left its network"'
  says "hello from web" shell host2 'docker logs last; docker rm last'
}

# Without lingering, the user's manager ends with the last session that has a process.
outlives_logout_without_lingering() {
  shell host3 'printf "[Login]\nUserStopDelaySec=0\n" >/etc/systemd/logind.conf.d/kill.conf; loginctl disable-linger anna
    systemctl restart systemd-logind; systemctl stop user@1000.service'
  says "loginctl enable-linger" login host3 'weave launch'
  await says closing shell host3 'loginctl show-user -P State anna'
  login host3 'systemctl is-active weave; weave reset'
  await not on host3 pgrep -u anna -x 'weave|systemd'
}

root_has_only_the_program() {
  shell host3 'install /packages/program /tmp/weave; /tmp/weave launch --runtime none; ! systemctl cat weave'
  shell host3 '/tmp/weave reset; install /packages/program /usr/local/bin/weave; weave launch --runtime none
    systemctl is-active weave; test -e /usr/local/lib/systemd/system/multi-user.target.wants/weave-boot.service
    weave reset; ! systemctl cat weave && ! find /usr/local/lib -path "*/systemd/*" | grep .'
}

stays_outside_the_unit() {
  shell host1 'docker rm -f host1-a host1-b; weave reset
    outside() { "$@"; if systemctl is-active weave; then exit 1; fi; }
    outside weave launch --no-restart 2>/tmp/said; grep "does not read /etc/weave/weave.conf" /tmp/said; weave stop
    outside unshare --net sh -ec "ip link set lo up; weave launch --runtime none"; weave stop
    outside unshare --mount weave launch; weave stop
    outside systemd-run -p Type=forking --unit own weave launch; weave status; weave stop
    export WEAVE_STATE_DIR=/tmp/other; outside weave launch --runtime none; weave restart; outside weave reset'
}

test_starts() {
  dpkg-deb --fsys-tarfile "$tmp/packages/new/"*_"$arch".deb | tar -xO ./usr/bin/weave >"$tmp/packages/program"
  cp "$tmp/previous/weave" "$tmp/packages/previous-program"
  chmod a+rx "$tmp/packages/"{,previous-}program
  start_hosts starts 3
  require "starts: three hosts boot" each "$hosts" prepare_start
  require "starts: by launch, by systemctl, and from a user's lone program" start_each_way
  require "starts: containers start on $previous" each "$hosts" start_containers
  require "starts: they reach each other" await all_answer
  require "starts: after an upgrade and a logout, each daemon runs in its unit" then_all_back each "$hosts" upgrade_start
  check "starts: also after a reboot" then_all_back reboot_hosts
  check "starts: systemctl restart applies an edit" each "$hosts" edit_and_restart 7 'systemctl restart weave'
  check "starts: weave restart applies an edit" each "$hosts" edit_and_restart 8 'weave restart'
  check "starts: the command line overrides the file" says "override nickname" login host1 'echo "nickname = filed" >>$conf; weave restart'
  check "starts: weave restart refuses a mistake in the file" each "$hosts" refuses_mistake
  check "starts: a host keeps a password that its file has lost" keeps_password
  check "starts: a launch that fails changes nothing" fails_cleanly
  check "starts: a unit that may not execute the program gives way to the supervisor" each "host1 host3" falls_back
  check "starts: a unit without its program pauses, and starts it when it is back" each "host1 host3" pauses_without_program
  check "starts: a crash continues a launch that could not be saved" continues_unsaved
  check "starts: weave and systemctl agree" each "host1 host3" stops_agree
  check "starts: Quadlets wait for a daemon that restarts" then_all_back quadlet_waits_for_restart
  check "starts: all containers come back after a reboot under load" reboot_loaded
  check "starts: the edits last" each "$hosts" has_ttl 8
  require "starts: two hosts join again as ephemeral ones" each "host2 host3" become_ephemeral
  check "starts: they stay through restarts and stops" then_all_back each "host2 host3" never_leaves
  check "starts: they leave at shutdown" leave_at_shutdown
  require "starts: they return at boot, with their containers" return_at_boot
  check "starts: a user's reset removes the units" login host3 'systemctl stop host3-a host3-b; rm -r ~/.config/containers/systemd
    weave reset; ! systemctl cat weave && ! test -e ~/.local/share/systemd'
  check "starts: a user's daemon outlives a logout without lingering" outlives_logout_without_lingering
  check "starts: root's launch writes units for a program that only root can replace" root_has_only_the_program
  check "starts: a reset warns of an enabled unit" says "systemctl disable weave" shell host2 'docker rm -f host2-a host2-b; weave reset'
  check "starts: some launches stay outside the unit" stays_outside_the_unit
  end_hosts
}
