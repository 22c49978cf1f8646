# shellcheck shell=bash disable=SC2016 # the hosts' shells expand what is in single quotes
# stories.sh: the life of a network of three hosts, once for root with Docker and once for a user with Podman. test-packages.sh sources it.
#
# The network runs a Compose project. host1 has the office and the laptop's tunnel, and host2 and host3 have a replica each of web and db:
#
#   office ──┬── front ── web ── back ── db
#   laptop ──┴┄┄ weave ──┘         (it gets weave later)
#
# Root's network begins on the previous release. Each step is followed by the same checks, in holds.
: "${tmp:?}" "${arch:?}" "${version:?}" "${install_new:?}" "${import_images:?}"
previous=0.6.0
previous_commit=fd5467e3
install_previous="apt-get install -y /packages/previous.deb"
range=10.40.0.0/16 # not the default, so that a lost option shows

# story_files writes the project and the policy. Both servers also listen on port 9000, which the policy denies.
story_files() { # driver, more settings of the network back
  mkdir -p "$tmp/packages/shop"
  cat >"$tmp/packages/shop/compose.yaml" <<END
x-service: &service {image: busybox, restart: always, stop_signal: SIGKILL}
services:
  office: {<<: *service, command: sleep 100000, networks: [front]}
  web: {<<: *service, command: "sh -c 'httpd -p 9000 -h /www; exec httpd -f -p 80 -h /www'", networks: [front, back, weave], labels: {tier: web}}
  db: {<<: *service, command: "sh -c 'httpd -p 9000 -h /www; exec httpd -f -p 5432 -h /www'", networks: [back], labels: {tier: db}}
networks:
  front: {driver: $1}
  back: {driver: $1, ${2:-}}
  weave: {external: true}
END
  printf '%s\n' "group web label tier=web" "group db label tier=db" "allow * -> web tcp 80" "allow web -> db tcp 5432" "default deny" \
    >"$tmp/packages/shop/policy"
  chmod -R a+rX "$tmp/packages/shop"
}

# previous_package builds the .deb of the previous release, with that release's units and scripts.
previous_package() {
  local dir=$tmp/previous script
  mkdir -p "$dir/completion" "$dir/tree/DEBIAN"
  git archive "$previous_commit:packaging" | tar -x -C "$dir"
  cp "$(scripts/release.sh "$previous_commit")" "$dir/weave"
  touch "$dir"/{weave.1,copyright,completion/weave.{bash,zsh,fish}}
  DESTDIR=$dir/tree PREFIX=/usr "$dir/install.sh" install
  for script in preinstall:preinst postinstall:postinst preremove:prerm postremove:postrm; do
    sed 's|@bindir@|/usr/bin|g' "$dir/scripts/${script%:*}.sh" | install -m 755 /dev/stdin "$dir/tree/DEBIAN/${script#*:}"
  done
  rm -f "$dir/tree/etc/weave/weave.conf" # its postinst creates it
  printf 'Package: weave\nVersion: %s\nArchitecture: %s\nMaintainer: weave <packages@weave.example>\nDescription: weave\n' \
    "$previous" "$arch" >"$dir/tree/DEBIAN/control"
  chmod -R u=rwX,go=rX "$dir/tree"
  dpkg-deb -Znone --build "$dir/tree" "$tmp/packages/previous.deb"
}

each() { # hosts, command…: runs the command for all hosts at once, with the host as its first argument
  local hosts=$1 command=$2 host pids=() pid code=0
  shift 2
  for host in $hosts; do
    "$command" "$host" "$@" &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid" || code=1; done
  return $code
}

# The story's functions use these variables.
as=      # runs a script as the network's owner: shell or anna
engine=  # docker or podman
servers= # the hosts whose replicas must answer
sick=    # a host of which status may complain
expected= # a regular expression for the problems that any host may have
members= # how many hosts the network has
given=   # the laptop's networks
port9000= # open, or denied by the policy

connect_laptop() { # The laptop is a network namespace on the switch, with wg-quick and busybox.
  local dir=$tmp/laptop
  cp -a "$tmp/packages/busybox" "$dir"
  mkdir "$dir/dev"
  (umask 077 && $as host1 'weave client add laptop --network shop_front' >"$dir/laptop.conf") # a user could not make root's file private
  sed -n 's/^DNS *= *\([^,]*\).*/nameserver \1/p' "$dir/laptop.conf" >"$dir/etc/resolv.conf"
  sed -n 's/^Address *= *\([^/]*\).*/laptop - weave \1/p' "$dir/laptop.conf" >"$tmp/laptop.interfaces"
  sed -i /^DNS/d "$dir/laptop.conf" # wg-quick would pass it to this machine's resolvconf; get-started.sh covers that line
  start_laptop
  nsenter -t "$(pid_of laptop)" -m -- mount --rbind /dev "$dir/dev"
  start_tunnel "$(grep ^AllowedIPs "$dir/laptop.conf")"
}

# start_tunnel restarts the laptop's tunnel with a line AllowedIPs. It adds the network back, so that only the hosts keep the laptop out.
start_tunnel() { # line
  local back
  back=$($as host1 'weave status networks' | awk '$1 == "shop_back" { print $2 }')
  sed -i "s|^AllowedIPs.*|$1, ${back:?}|" "$tmp/laptop/laptop.conf"
  nsenter -t "$(pid_of laptop)" -m -n -p -- bash -ec '{ wg-quick down "$1/laptop.conf" || true; wg-quick up "$1/laptop.conf"; } >"$1/log" 2>&1 ||
    { cat "$1/log"; exit 1; }' bash "$tmp/laptop" </dev/null
}

widen_laptop() { start_tunnel "$($as host1 'weave client enable laptop --network shop_front --network weave')"; }

in_laptop() { # script for busybox
  nsenter -t "$(pid_of laptop)" -m -n -p -- chroot "$tmp/laptop" /bin/sh -ec "PATH=/bin; $1" </dev/null
}

# interfaces records the host, service, network and address of each interface that the host's engine has made for a running container.
# It fails while there is none: after a boot, a container that starts between this list and the requests would answer them unlisted.
interfaces() { # host
  $as "$1" "$engine ps -q | xargs -r $engine inspect" | jq -r --arg host "$1" '.[] | .Config.Labels["com.docker.compose.service"] as $service |
    .NetworkSettings.Networks | to_entries[] | "\($host) \($service) \(.key) \(.value.IPAddress)"' | sort | grep . >"$tmp/$1.interfaces"
}

replicas() { # service, network: prints their addresses on the servers
  local host
  for host in $servers; do awk -v service="$1" -v network="$2" '$2 == service && $3 == network { print $4 }' "$tmp/$host.interfaces"; done
}

# probe is a script for busybox. Its arguments are a name, a port, what port 9000 must be (open or denied), and addresses.
# The name must have exactly these addresses, and all must answer.
probe='name=$1 port=$2 want=$3; shift 3
  got=$(nslookup -type=a -timeout=2 $name | sed -n "/^Name/,\$s/^Address: //p" | sort -u | xargs)
  echo "$name is at: $got; want: $*"
  [ "$got" = "$(printf "%s\n" "$@" | sort | xargs)" ]
  for to in $name "$@"; do
    [ "$(timeout 3 wget -qO- $to:$port)" = "hello from web" ] || { echo "no answer from $to:$port"; exit 1; }
  done
  for to; do
    { timeout 2 wget -qO /dev/null $to:9000 && echo "$to:9000 is open" || echo "$to:9000 is denied"; } 2>/dev/null &
  done | { ! grep -v $want; }'

# asks runs the probe from one client.
asks() { # office, web or laptop
  local host=host1 name=web port=80 networks=shop_front network addresses
  case $1 in
  web) host=host2 name=db port=5432 networks=shop_back ;;
  laptop) name=web.weave.local networks=$given ;;
  esac
  addresses=$(for network in $networks; do replicas ${name%%.*} "$network"; done | xargs)
  [ "$(wc -w <<<"$addresses")" -eq $(($(wc -w <<<"$servers") * $(wc -w <<<"$networks"))) ] ||
    { echo "not all of $servers run $name: $addresses" && return 1; }
  if [ "$1" = laptop ]; then
    in_laptop "set -- $name $port $port9000 $addresses; $probe"
  else
    $as $host "$engine exec shop-$1-1 sh -ec ${probe@Q} sh $name $port $port9000 $addresses"
  fi
}

# kept_out checks that the laptop neither finds nor reaches the network back. The policy would let it reach web there.
kept_out() {
  in_laptop "set -- $(replicas web shop_back | xargs)"'
    if nslookup -type=a -timeout=2 db.weave.local | grep ^Name; then exit 1; fi
    for to; do { timeout 2 wget -qO /dev/null $to && echo "the laptop reaches $to"; } 2>/dev/null & done | { ! grep .; }'
}

unique_addresses() {
  awk '$4 == "" || seen[$4]++ { print "missing or used twice: " $0; bad = 1 } END { exit bad }' "$tmp"/*.interfaces && $as host1 'weave ipam check'
}

only_real_problems() { # The checks keep trying denied connections.
  $as host1 'weave status --all-hosts --json' >"$tmp/status"
  jq -c '.[] | [.NickName, .Problems]' "$tmp/status"
  jq -e --argjson members "$members" --arg sick "${sick:-none}" --arg expected "${expected:-none}" --arg address "10.99.0.${sick#host}:" '
    map(select(.NickName | contains($sick) | not)) | length == $members - (if $sick == "none" then 0 else 1 end)
    and (map(.Problems[]) | all(contains($sick) or test($expected) or contains($address) or test("^the policy (has been|keeps) denying")))' "$tmp/status"
}

holds_now() {
  local clients="office web"
  [ ! -e "$tmp/laptop.pid" ] || clients+=" laptop"
  each "host1 $servers" interfaces && each "$clients" asks && { [ ! -e "$tmp/laptop.pid" ] || kept_out; } && unique_addresses && only_real_problems
}

# holds waits until requests by name succeed, denied ones fail, no address is used twice, and status lists only real problems.
holds() {
  local host
  await holds_now >"$tmp/holds" 2>&1 && return
  for host in host1 $servers; do
    echo "== $host"
    $as "$host" "$engine ps -a; weave status connections; weave log | tail -n 10 | cut -c 17-250" || true
  done
  cat "$tmp/holds"
  return 1
}

step() { # description, command…: runs the command, and then checks the network
  local what=$1
  shift
  check "$engine: $what" took_step "$@"
}
took_step() {
  "$@"
  holds
}

# prepare installs weave and makes the engine start containers at boot, as its user would.
prepare() { # host, command that installs weave
  booted "$1"
  shell "$1" 'ip link add probe type bridge'
  await on "$1" grep -x 3 /sys/class/net/probe/addr_assign_type # udev has replaced the kernel's address
  shell "$1" "ip link del probe; $2"
  if [ "$engine" = podman ]; then
    shell "$1" 'systemctl disable --quiet --now docker.socket docker containerd'
    # Podman may restart a container during a shutdown. Its new pasta process misses systemd's signal, and would hold the host for 90 seconds.
    shell "$1" 'printf "[Scope]\nTimeoutStopSec=5\n" | install -Dm 644 /dev/stdin /etc/systemd/user/libpod-conmon-.scope.d/stop.conf'
    add_anna "$1"
    anna "$1" 'systemctl --user enable --quiet --now podman.socket; systemctl --user enable --quiet podman-restart'
  fi
  $as "$1" "engine=$engine; $import_images"
}

join() { # host, options of launch
  $as "$1" "weave join $($as host1 'weave invite' | cut -d ' ' -f 4) $2"
}

invite() { # options of launch
  local host
  $as host1 "weave launch $1"
  for host in host2 host3; do join $host "$1"; done
}

compose_up() {
  local up="$engine compose -f /packages/shop/compose.yaml up -d"
  $as host1 "$up office"
  each "host2 host3" "$as" "$up web db"
}

# suggest_policy replaces the policy by one that follows from the project's traffic. The probes of port 9000 are denied meanwhile, and stay so.
suggest_policy() {
  local watcher
  $as host3 'weave policy suggest --for 10m & echo $! >/tmp/suggest.pid; wait $!' >"$tmp/packages/shop/suggested" &
  watcher=$!
  await each "office web laptop" asks # the hosts start to count meanwhile
  await each "office web laptop" asks
  $as host3 'kill $(cat /tmp/suggest.pid)'
  wait $watcher
  chmod a+r "$tmp/packages/shop/suggested"
  cat "$tmp/packages/shop/suggested"
  [ "$(grep -c ^allow "$tmp/packages/shop/suggested")" -le 10 ]
  $as host1 'weave policy set /packages/shop/suggested'
}

# intrude connects the office to the network back, where only the policy keeps it from the database. Another host lists the denial at once.
intrude() {
  [ "$engine" = docker ] || $as host1 'podman network create --driver weave shop_back'
  $as host1 "$engine network connect shop_back shop-office-1"
  $as host1 "! $engine exec shop-office-1 timeout 2 wget -qO- $(replicas db shop_back | head -n 1):5432"
  $as host3 'weave flows --denied office db' | tee "$tmp/denied"
  grep -E '^shop-office-1@.* shop-db-1@.* tcp/5432 +shop_back .* denied +default deny$' "$tmp/denied"
  await says 'allow shop-office -> shop-db tcp 5432' "$as" host2 '! weave trace shop/office shop/db 5432'
}

# The visitors give each host at least five containers, which its engine restarts all at once.
visitors="visitor1 visitor2 visitor3 visitor4"

add_visitors() { # host
  local other=shop_front
  [ "$engine:$1" != docker:host1 ] || other=shop_back # Docker's own allocator would shuffle the addresses in shop_front
  $as "$1" "for name in $visitors; do
    case \$name in *1) in=weave ;; *2) in=$other ;; *) in='$other --network weave' ;; esac
    $engine run -d --name \$name --label com.docker.compose.service=\$name --restart always --stop-signal KILL --network \$in busybox sleep 100000
  done"
  interfaces "$1"
  cp "$tmp/$1.interfaces" "$tmp/$1.before"
}

# came_back checks that a host's containers have their networks and addresses, and that each interface of a visitor reaches web.
came_back() { # host
  local name network script=''
  interfaces "$1" && diff "$tmp/$1.before" "$tmp/$1.interfaces" || return
  while read -r _ name network _; do
    script+="$engine exec $name timeout 3 wget -qO /dev/null $(replicas web "$network" | head -n 1);"
  done < <(grep ' visitor' "$tmp/$1.interfaces")
  $as "$1" "$script"
}

reboot_all() {
  local host
  each "host1 host2 host3" add_visitors
  each "host1 host2 host3" power_off
  each "host1 host2 host3" boot
  each "host1 host2 host3" booted
  holds
  echo "want: the networks and addresses of before the reboot"
  for host in host1 host2 host3; do await came_back $host; done
  each "host1 host2 host3" "$as" "$engine rm -f $visitors"
}

# add_surroundings gives a host what others install later: a project's bridge and a VPN in the range, and firewalld with its defaults.
add_surroundings() { # host
  shell "$1" 'printf "%s\n" "[Unit]" "Before=weave.service weave-boot.service systemd-user-sessions.service systemd-logind.service" \
      "[Service]" "Type=oneshot" "ExecStart=ip link add project up type bridge" "ExecStart=ip address add 10.40.42.1/24 dev project" \
      "ExecStart=ip route add 10.0.0.0/8 via 10.99.0.254" "[Install]" "WantedBy=multi-user.target" >/etc/systemd/system/surroundings.service
    firewall-offline-cmd --quiet --add-port=6783/tcp --add-port=6783-6785/udp
    firewall-offline-cmd --quiet --add-protocol=esp
    systemctl enable --quiet --now surroundings firewalld'
}

remove_surroundings() { # host
  shell "$1" 'systemctl disable --quiet --now surroundings firewalld; ip link del project; ip route del 10.0.0.0/8'
}

# reboot_among_others reboots all hosts after they have gained other software. Each reports the overlap until it ends.
reboot_among_others() {
  local host
  each "host1 host2 host3" add_surroundings
  expected="10.40.42.0/24|10.0.0.0/8"
  reboot_all
  for host in host1 host2 host3; do
    shell $host 'firewall-cmd --state; grep -x 1 /proc/sys/net/bridge/bridge-nf-call-iptables'
    await says "this host also uses 10.40.42.0/24" "$as" $host 'weave status'
  done
  each "host1 host2 host3" remove_surroundings
  expected=
}

# upgrade installs this release on a host, while the office keeps asking all web servers. No request may fail.
upgrade() { # host
  local requests
  says "weave $previous" "$as" "$1" 'weave version'
  $as host1 "$engine exec shop-office-1 sh -ec 'until [ -e /$1.upgraded ]; do
    for to in $(replicas web shop_front | xargs); do timeout 3 wget -qO /dev/null \$to; done; : >/$1.asking; sleep 0.25; done'" &
  requests=$!
  await "$as" host1 "$engine exec shop-office-1 sh -c '[ -e /$1.asking ]'"
  shell "$1" "$install_new"
  await has_version "$as" "$1" 'weave version'
  says "Range: $range" "$as" "$1" 'weave status'
  holds
  $as host1 "$engine exec shop-office-1 sh -c ': >/$1.upgraded'"
  echo "want: an answer to each request during the upgrade"
  wait $requests
}

signal_daemon() { # signal: signals the daemon on host3, and its supervisor if it has one
  on host3 pkill "-$1" -f '^[^ ]*weave launch'
}

# stall suspends host3's daemon for longer than its peers wait for it. Requests to its containers on the kernel path must not notice.
stall() {
  signal_daemon STOP
  [ "$as" = anna ] || keep_asking web
}

# keep_asking sends requests to a name and to all web servers, for longer than names outlast a host that has gone.
keep_asking() { # name
  $as host1 "$engine exec shop-office-1 sh -ec 'for n in \$(seq 100); do
    for to in $1 $(replicas web shop_front | xargs); do timeout 3 wget -qO /dev/null \$to; done; sleep 0.25; done'"
}

# stop_daemon stops root's daemon on host3. Unlike a stall that ends its connections, so the peers keep its names only while its kernel
# answers their VXLAN devices. udev must not have disturbed those. The name is host3's alone, because replicas on other hosts are preferred.
stop_daemon() {
  shell host3 'docker run -d --name lone --label tier=web --network shop_front nginx'
  await on host1 docker exec shop-office-1 timeout 3 wget -qO /dev/null lone
  shell host3 'weave stop'
  keep_asking lone
}

drop_host3() { # command that follows the removal of its containers
  $as host3 "$engine rm -f shop-web-1 shop-db-1; $1"
  rm "$tmp/host3.interfaces"
}

add_host3() { # options of launch
  join host3 "$1"
  $as host3 "$engine compose -f /packages/shop/compose.yaml up -d web db"
}

replace_host3() { # options of launch
  drop_host3 'weave stop; weave reset --force' # the others are not told
  add_host3 "$1"
}

remove_host3() {
  cut_power host3
  rm "$tmp/host3.interfaces"
  await "$as" host1 'weave remove host3' # refused while its kernel seems to answer
}

# change_hosts takes one command for each change.
change_hosts() { # options of launch
  $as host1 "$engine network disconnect shop_back shop-office-1"
  step "host3 is replaced" replace_host3 "$1"
  step "the password is rotated" "$as" host3 'weave password rotate'
  members=2 servers=host2
  step "host3 leaves" drop_host3 'weave leave'
  members=3 servers="host2 host3"
  step "host3 joins" add_host3 "$1"
  members=2 servers=host2
  step "host3 dies, and is removed" remove_host3
}

story() { # shell or anna
  local options install host
  as=$1 servers="host2 host3" members=3 sick='' port9000=open
  if [ "$as" = shell ]; then
    # The kernel path then works also on a kernel without IPsec and WireGuard.
    engine=docker options="--ipalloc-range $range --trusted-subnets 10.99.0.0/24"
    install=$install_previous
    story_files weavemesh 'ipam: {driver: weavemesh}' # Docker's own allocator would choose anew after a reboot
  else
    engine=podman options="--ipalloc-range $range --runtime=podman"
    install=$install_new # starts.sh upgrades a user's daemon
    story_files weave
  fi
  rm -rf "$tmp/laptop" "$tmp"/*.interfaces
  start_hosts "$engine" 3
  require "$engine: three hosts install the package" each "host1 host2 host3" prepare "$install"
  require "$engine: host1 invites the others" invite "$options"
  step "a Compose project runs on all three" compose_up
  port9000=denied
  step "a policy is set" "$as" host2 'weave policy set /packages/shop/policy'
  given=shop_front
  step "a laptop opens the project by name" connect_laptop
  if [ "$as" = shell ]; then
    for host in host3 host1 host2; do check "$engine: $host is upgraded from $previous under traffic" upgrade $host; done
  fi
  step "all hosts reboot" reboot_all
  step "they gain an overlapping route and firewalld, and reboot again" reboot_among_others
  given="shop_front weave"
  step "the laptop also gets the default network" widen_laptop
  if [ "$as" = shell ]; then # the running daemons have created their devices; later ones adopt them
    sick=host3 servers=host2
    step "host3's daemon is stopped" stop_daemon
    sick='' servers="host2 host3"
    step "it is launched again" shell host3 'weave launch --resume; docker rm -f lone'
  fi
  sick=host3
  [ "$as" = shell ] || servers=host2 # a user's daemon carries its containers' frames
  step "host3's daemon stalls" stall
  sick='' servers="host2 host3"
  step "it continues" signal_daemon CONT
  sick=host3 servers=host2
  step "host3 loses power" cut_power host3
  sick='' servers="host2 host3"
  step "host3 returns" eval 'boot host3; booted host3'
  step "the policy is replaced by a suggested one" suggest_policy
  check "$engine: a probe from the front to the database is denied and listed" intrude
  change_hosts "$options"
  end_hosts
}

test_stories() {
  local name
  scripts/tools.sh jq wg-quick wireguard-go
  require "the package of $previous is built" previous_package
  for name in ${STORIES:-shell anna starts}; do
    if [ "$name" = starts ]; then test_starts; else story "$name"; fi
  done
}
