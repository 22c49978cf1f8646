#!/usr/bin/env bash
# test-packages.sh [all|ci|readme|start|stories|migrate]: tests the packages on hosts with systemd and current engines, in namespaces.
#
#   readme   installs the .deb and types the first examples of the README, docs/docker-proxy.md and docs/rootless.md, each command once
#   start    types docs/get-started.md on three hosts and a laptop; see get-started.sh
#   stories  is start, and also takes three hosts through reboots, an upgrade and faults; see stories.sh and starts.sh
#   migrate  takes two hosts with Weave Net's unit through docs/migration.md; see migration.sh
#   ci       is readme and migrate, and also tests the units, TeX's weave, Weave Net's unit, upgrades and removals, the .rpm, the archive,
#            the image and the plugin
#   all      does all that once, builds for both architectures, twice, and types the examples for a build with cgo (the default)
#
# A race, a crash or a refused Join in any log of a host fails the run.
#
# ROUNDS repeats the examples from a fresh launch. JSON=yes prints the events of 'go test -json'. current-root.sh gives the hosts' files.
# shellcheck disable=SC2016 # the hosts' shells expand what is in single quotes
set -euo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.."
mode=${1:-all}
case $mode in
all | ci | readme | start | stories | migrate) ;;
*) echo "usage: test-packages.sh [all|ci|readme|start|stories|migrate]" >&2 && exit 1 ;;
esac
if [ "${JSON:-no}" = yes ]; then
  suite=installed
  [ "$mode" != stories ] || suite=stories
  JSON=text scripts/test-packages.sh "$mode" 2>&1 | CGO_ENABLED=0 "$GO" tool test2json -t -p "$("$GO" list -m)/packaging/$suite"
  exit
fi

passed=0 failed=0 tmp='' scene=
finish() {
  local code=$?
  if declare -F halt_hosts >/dev/null; then end_hosts || code=1; fi
  [ -z "$tmp" ] || rm -rf --one-file-system "$tmp"
  [ $failed -eq 0 ] || code=1
  [ $code -eq 0 ] || [ $failed -gt 0 ] || failed=1 # a step between the checks
  if [ "${JSON:-no}" != text ]; then
    echo "$passed passed, $failed failed, 0 skipped"
  elif [ $code -eq 0 ]; then
    echo PASS
  else
    echo FAIL
  fi
  exit $code
}
trap finish EXIT

check() { # description, command…: runs the command with errexit, and reports the result
  local what=$1 name began=$SECONDS code result=PASS
  name=${what//[ \/]/_}
  shift
  [ "${JSON:-no}" != text ] || echo "=== RUN   $name"
  set +e
  (
    set -e
    "$@"
  ) >"$tmp/output" 2>&1
  code=$?
  set -e
  if [ $code -eq 0 ]; then passed=$((passed + 1)); else failed=$((failed + 1)) result=FAIL; fi
  [ "${JSON:-no}" = text ] || printf '%-5s %s\n' "${result/PASS/ok}" "$what"
  [ $code -eq 0 ] || { tail -80 "$tmp/output" && echo "exit code $code of: $*"; } | sed 's/^/      /'
  [ "${JSON:-no}" != text ] || echo "--- $result: $name ($((SECONDS - began)).00s)"
}
require() { # like check, but ends the run after a failure
  local before=$failed
  check "$@"
  [ $failed -eq $before ] || exit 1
}
not() { ! "$@"; }
says() { # text, command…: succeeds if the command does, and its output contains text
  local text=$1 out code=0
  shift
  out=$("$@" 2>&1) || code=$?
  printf '%s\nwant: %s\n' "$out" "$text"
  [ $code -eq 0 ] && [[ $out == *"$text"* ]]
}

start_hosts() { # what they are for, number
  scene=$1
  boot_hosts "$2"
}
end_hosts() { # searches the hosts' logs, and halts them
  [ -z "$scene" ] || check "$scene: no log has a race, a crash or a refused Join" no_crashes
  scene=
  halt_hosts
}
no_crashes() {
  local file host
  for file in "$tmp"/host?.pid; do
    host=$(basename "$file" .pid)
    crashes "$host" | sed "s/^/$host: /"
  done >"$tmp/crashes"
  ! grep . "$tmp/crashes"
}

if [ "$(id -u)" -ne 0 ]; then
  echo "Hosts with systemd need root: run this script as root." >&2
  exit 1
fi
scripts/tools.sh unshare ip pkill
root=$(scripts/current-root.sh)
tmp=$(mktemp -d /var/tmp/weave-packages.XXXXXX)
# shellcheck source=scripts/systemd-hosts.sh
. scripts/systemd-hosts.sh

arch=$("$GO" env GOHOSTARCH)
version=$(scripts/version.sh)
REVISION=$(scripts/version.sh revision)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
export REVISION SOURCE_DATE_EPOCH
install_new="apt-get install -y /packages/new/*_$arch.deb"

build() { # builds into $tmp/packages
  if [ "$mode" = all ]; then
    ALL=yes OUT=$tmp/packages/new scripts/packages.sh
  else
    FAST=yes ARCHES=$arch OUT=$tmp/packages/new scripts/packages.sh
  fi
  [[ $mode != all && $mode != ci ]] || FAST=yes ARCHES=$arch VERSION=0.6.9 REGISTRY=registry.example:5000/net OUT=$tmp/packages/old scripts/packages.sh
}

runs_image() { # directory of packages, the image that their manifest must run
  grep -qx " *image: $2" "$1/weave.yaml" && tar -xOf "$1"/*-linux-"$arch".oci.tar index.json | grep -qF "\"$2\""
}

build_again() {
  mkdir -p "$tmp/again"
  git ls-files -z | tar --null --files-from=- -c | tar -C "$tmp/again" -x
  (umask 077 && cd "$tmp/again" && TZ=Asia/Tokyo ALL=yes scripts/packages.sh)
  diff "$tmp/packages/new/SHA256SUMS" "$tmp/again/dist/SHA256SUMS"
}

stand_in() { # name, version: builds a .deb with a program and a manual page named weave, which print and contain the name
  local dir=$tmp/stand-in/$1
  mkdir -p "$dir"/{DEBIAN,usr/bin,usr/share/man/man1}
  printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody <nobody@weave.example>\nDescription: stand-in\n' "$1" "$2" >"$dir/DEBIAN/control"
  printf '#!/bin/sh\necho stand-in for %s\n[ $# -eq 0 ]\n' "$1" >"$dir/usr/bin/weave"
  echo "stand-in for $1" | gzip >"$dir/usr/share/man/man1/weave.1.gz"
  chmod -R u=rwX,go=rX "$dir"
  chmod 755 "$dir/usr/bin/weave"
  dpkg-deb -Znone --build "$dir" "$tmp/packages/$1.deb" >/dev/null
}

# There is no registry, so busybox stands in for the README's images.
import_images='set -o pipefail
  tar -C /packages/busybox -c . | $engine import --change "ENV PATH=/bin" - busybox
  tar -C /packages/busybox -c . | $engine import --change "ENV PATH=/bin" --change "CMD [\"httpd\",\"-f\",\"-h\",\"/www\"]" - nginx'
busybox_files() {
  local dir=$tmp/packages/busybox applet
  mkdir -p "$dir"/{bin,etc,www}
  cp "$root/usr/bin/busybox" "$dir/bin"
  for applet in sh httpd wget sleep nslookup timeout sed sort xargs grep seq; do ln -s busybox "$dir/bin/$applet"; done
  echo "hello from web" >"$dir/www/index.html"
}

# type_example types the console block of a section of a page. It stops at the first command that fails. What a command really prints
# replaces the line that the page shows, also in later commands.
type_example() { # PAGE#HEADING, shell or anna
  local line host command out shown='' real='' commands=0
  for host in host1 host2; do "$2" $host ': >~/exported'; done
  while IFS= read -r line; do
    if [[ $line != host[12]'$ '* ]]; then
      shown=$line real=${out/launch --join/join} # as a terminal shows it
      continue
    fi
    host=${line%%\$ *} command=${line#*\$ }
    [ -z "$shown" ] || command=${command/"$shown"/"$real"}
    echo "$host\$ $command"
    if ! out=$("$2" "$host" ". ~/exported; $command"$'\n''export -p >~/exported'); then
      echo "$out"
      for host in host1 host2; do "$2" $host 'weave status connections; weave status dns; weave log | tail -25' || true; done
      return 1
    fi
    echo "$out"
    commands=$((commands + 1))
  done < <(awk -v heading="## ${1#*#}" '/^## / { here = $0 == heading } /^```/ { block = $0 == "```console"; next } here && block' "${1%#*}")
  echo "want: at least 5 commands, and web's page from the last"
  [ $commands -ge 5 ] && [ "$out" = "hello from web" ]
}

docker_example() { # description, PAGE#HEADING
  check "$1" type_example "$2" shell
  { shell host1 'docker rm -f web; weave reset --force' && shell host2 'weave reset --force'; } >"$tmp/output" 2>&1 || { cat "$tmp/output" && return 1; }
}

podman_example() { # description
  check "$1" type_example "docs/rootless.md#Two hosts with Podman" anna
  { anna host1 'podman rm -f -t 0 web; weave reset --force' && anna host2 'weave reset --force'; } >"$tmp/output" 2>&1 || { cat "$tmp/output" && return 1; }
}

has_version() { says "weave script $version"$'\n'"weave $version" "$@"; } # command…
is_ours() { # host
  has_version on "$1" weave version
  says ".TH WEAVE 1" on "$1" zcat /usr/share/man/man1/weave.1.gz
}
is_tex() { # host, name
  says "stand-in for texlive-binaries" on "$1" "/usr/bin/$2"
  says "stand-in for texlive-binaries" on "$1" zcat "/usr/share/man/man1/$2.1.gz"
}
both_installed() { # host
  is_ours "$1"
  is_tex "$1" weave.texlive
}
undiverted() { shell "$1" '! dpkg-divert --list | grep weave && ! ls /usr/bin/weave.* && ! ls /usr/share/man/man1/weave.texlive*'; } # host
tex_alone() { # host
  is_tex "$1" weave
  undiverted "$1"
}
after() { # host, script, condition
  shell "$1" "$2"
  "$3" "$1"
}
# dpkg runs postinst with abort-remove when prerm fails. This one fails after it has stopped weave.
abort_removal() {
  shell host1 'prerm=/var/lib/dpkg/info/weave.prerm; cp $prerm /tmp/prerm; echo "exit 1" >>$prerm
    if dpkg -r weave; then exit 1; fi; cp /tmp/prerm $prerm; echo weave install | dpkg --set-selections'
}

test_readme() {
  local h round
  for h in host1 host2; do
    require "$h: it boots" booted $h
    add_anna $h
  done
  require "host1: apt installs TeX, then the package" after host1 "apt-get install -y /packages/texlive-binaries.deb; $install_new" both_installed
  require "host2: apt installs the package, then TeX" after host2 "$install_new; apt-get install -y /packages/texlive-binaries.deb" both_installed
  for h in host1 host2; do
    require "$h: Docker has the images" shell $h "systemctl start docker; engine=docker; $import_images"
    require "$h: a user's Podman has the images" anna $h "engine=podman; $import_images"
  done
  for ((round = 1; round <= ${ROUNDS:-1}; round++)); do
    docker_example "README: two hosts with Docker, round $round" "README.md#Two hosts with Docker"
    docker_example "guide: two hosts with the proxy, round $round" "docs/docker-proxy.md#Two hosts"
    podman_example "guide: two hosts with Podman, without root, round $round"
  done
}

test_cgo() {
  local h
  require "go builds the program with cgo" env CGO_ENABLED=1 "$GO" build -o "$tmp/packages/with-cgo" ./cmd/weave
  for h in host1 host2; do shell $h 'install /packages/with-cgo /usr/local/bin/weave'; done
  check "the build with cgo has the version" has_version on host1 weave version
  docker_example "guide: two hosts with the proxy, built with cgo" "docs/docker-proxy.md#Two hosts"
  podman_example "guide: two hosts with Podman, built with cgo"
  for h in host1 host2; do shell $h 'rm /usr/local/bin/weave'; done
}

image_example() {
  local h
  for h in host1 host2; do
    shell $h "docker load -q -i /packages/new/*-linux-$arch.oci.tar; mkdir -p /var/lib/weave
      docker run -d --name weave --log-driver journald --privileged --network host --pid host -v /var/lib/weave:/var/lib/weave -v /run:/run \
        -e WEAVE_PASSWORD=\"\$(cat /packages/password)\" localhost/weave:$version launch --foreground host1"
    await on $h docker exec weave weave env
  done
  shell host1 'eval $(docker exec weave weave env); docker run -d --name web nginx'
  says "hello from web" shell host2 'eval $(docker exec weave weave env); docker run --rm busybox wget -qO- web'
}

refuses_typo() { # host
  says 'exec: "nosuchcmd": executable file not found in $PATH' shell "$1" 'eval $(weave env); ! docker run -d busybox nosuchcmd'
}

# The units' sandboxes must allow all that the daemon does.
test_units() {
  local h
  shell host2 'printf "%s\n" "peer = host1" "runtime = docker,podman" >>/etc/weave/weave.conf'
  for h in host1 host2; do # the clear kernel path needs neither IPsec nor WireGuard
    require "$h: the unit starts beside Docker" shell $h 'echo open >>/etc/weave/weave.conf; systemctl start podman.socket weave'
  done
  check "unit: docker run of a missing command fails" refuses_typo host1
  check "unit: the hosts take the kernel path" await says "established fastdp" on host2 weave status connections
  check "unit: the proxy starts a container" shell host1 'eval $(weave env); docker run -d --name web nginx'
  check "unit: another host reaches it by name" says "hello from web" shell host2 'eval $(weave env); docker run --rm busybox wget -qO- web'
  check "unit: the flow cache is loaded" says bpf-map shell host1 'ls -l "/proc/$(systemctl show -P MainPID weave)/fd"'
  check "unit: a container of Podman joins" says "hello from web" shell host2 "engine=podman; $import_images
    podman run --rm --label weave=true busybox wget -qO- web"
  check "unit: trace enters the containers" shell host2 'eval $(weave env); docker run -d --name idle busybox sleep 1000; weave trace idle web 80'
  check "unit: capture sees packets" shell host2 'docker exec -d idle sh -c "while wget -qO- web; do sleep 0.2; done"; weave capture -c 1 -w /tmp/pcap idle'
  check "unit: the exposed host reaches a container" says "hello from web" shell host2 'weave expose; curl -sSm 10 "$(weave dns-lookup web | head -1)"'
  for h in host1 host2; do
    check "$h: the unit's daemon was denied nothing" shell $h \
      'journalctl -u weave >/tmp/log; grep -q "weave starts" /tmp/log
      ! grep -iE "not permitted|permission denied|not implemented|family not supported" /tmp/log'
  done
  # This setting refuses openat2, as kernels before 5.6 do.
  shell host1 'mkdir /run/systemd/system/weave.service.d; printf "[Service]\nRestrictSUIDSGID=yes\n" >/run/systemd/system/weave.service.d/old.conf
    systemctl daemon-reload; systemctl restart weave'
  check "unit: docker run of a missing command fails without openat2" refuses_typo host1
  for h in host1 host2; do shell $h 'docker rm -f $(docker ps -aq); systemctl stop weave; weave reset --force' >/dev/null; done

  anna host1 'mkdir -p ~/.config/weave; echo "runtime = podman" >~/.config/weave/weave.conf'
  check "a user's unit sets Podman up" says "hello from web" anna host1 'systemctl --user start weave
    podman run -d --label weave=true --name web nginx; podman run --rm --label weave=true busybox wget -qO- web'
  anna host1 'podman rm -f -t 0 web; systemctl --user stop weave' >/dev/null
}

test_tex() {
  check "TeX: an upgrade of weave keeps both" after host1 "dpkg -i /packages/new/*_$arch.deb" both_installed
  check "TeX: an upgrade of TeX keeps both" after host1 'dpkg -i /packages/texlive-binaries.deb' both_installed
  check "TeX: a removal is aborted" abort_removal
  check "TeX: that keeps both" both_installed host1
  check "TeX: a removal gives the files back" after host1 'apt-get remove -y weave' tex_alone
  check "TeX: the hook that a user's launch left does not run TeX" anna host1 'test -e ~/.config/containers/oci/hooks.d/weave.json
    podman run --rm --network none busybox sleep 0'
  check "TeX: a purge leaves the files" after host1 'apt-get purge -y weave' tex_alone
  check "TeX: a failed installation gives the files back" after host1 \
    "head -c 1000000 /packages/new/*_$arch.deb >/tmp/cut.deb; ! dpkg -i /tmp/cut.deb" tex_alone
  check "TeX: install.sh does not replace the files" after host1 \
    "tar -C /tmp -xf /packages/new/*-linux-$arch.tar.gz; ! PREFIX=/usr /tmp/weave-*/install.sh && ! PREFIX=/usr /tmp/weave-*/install.sh purge" tex_alone
  check "TeX: rpm refuses to replace the files" says "conflicts with file from package texlive" shell host1 \
    "mkdir /tmp/rpm; rpm --root /tmp/rpm -i --nodeps /packages/texlive.rpm; ! rpm --root /tmp/rpm -i --nodeps --noscripts /packages/new/*.$(uname -m).rpm"
  check "TeX: its removal keeps weave" after host2 'apt-get remove -y texlive-binaries; ! test -e /usr/bin/weave.texlive' is_ours
  check "TeX: its return keeps both" after host2 'apt-get install -y /packages/texlive-binaries.deb' both_installed
}

# A purge beside a running container leaves the helper that it announces, until the container and its networks are gone.
test_purge_in_use() {
  require "purge: a container runs" shell host2 ': >/etc/weave/weave.conf; weave launch; docker run -d --net=weave --name left nginx'
  check "purge: it announces a helper" says "a helper keeps running" shell host2 'apt-get purge -y weave'
  check "purge: the helper runs as weave" on host2 pgrep -f '^weave launch --nickname=reset'
  check "purge: Docker removes the container and the network" shell host2 'docker rm -f left && docker network rm weave'
  check "purge: the helper ends" await not on host2 pgrep -x weave
}

has_notices() { # command…: it prints the notices
  "$@" >"$tmp/notices"
  on host2 cat /usr/share/doc/weave/copyright | cmp - "$tmp/notices"
}

test_image_and_plugin() {
  local h plugin=$tmp/plugin/$arch/rootfs
  check "the package says where the source of MPL libraries is" says "go mod download" on host2 cat /usr/share/doc/weave/copyright
  check "the image has the version" has_version shell host2 \
    "docker load -q -i /packages/new/*-linux-$arch.oci.tar; docker run --name image --network none localhost/weave:$version version"
  check "the image has the notices" has_notices shell host2 'docker cp image:/usr/share/doc/weave/copyright - | tar -xO'
  check "containers of the proxy reach each other when the daemons run in the image" image_example
  for h in host1 host2; do shell $h 'docker rm -f web weave 2>&1; weave reset --force' >/dev/null; done
  check "the archive has the package's program" shell host2 "tar -xOf /packages/new/*-linux-$arch.tar.gz weave-$version-linux-$arch/weave | cmp - /usr/bin/weave"
  check "plugin.sh builds the plugin" env OUT="$tmp/plugin" ARCHES="$arch" PROGRAM="/proc/$(pid_of host2)/root/usr/bin/weave" scripts/plugin.sh
  check "the plugin has the notices" has_notices cat "$plugin/usr/share/doc/weave/copyright"
}

container() { # host, name: starts and attaches a Podman container that has only busybox
  shell "$1" "mkdir -p /srv/$2/bin && cp /bin/busybox /srv/$2/bin && cd / &&
    podman run -d --name $2 --network=none --rootfs /srv/$2 /bin/busybox sleep 100000 && weave attach $2"
}
address() { on "$1" weave ps "$2" | awk '{ sub("/.*", "", $3); print $3 }'; }
reach() { # host, container, address
  shell "$1" "nsenter -t \$(podman inspect -f '{{.State.Pid}}' $2) -n ping -c 1 -W 2 $3"
}

# Two hosts install the .deb of an earlier version and connect, and their containers reach each other. Then one host upgrades, removes,
# reinstalls and purges the package. The other switches to the .rpm, then to the archive.
test_life_cycle() {
  local h c1 c2 daemon name
  for h in host1 host2; do require "$h: it boots afresh" booted $h; done
  for h in host1 host2; do
    check "$h: apt installs the package" shell "$h" 'apt-get install -y /packages/old/*.deb'
    check "$h: it starts nothing by itself" not on "$h" systemctl is-active weave
    check "$h: AppArmor has a valid profile" on "$h" apparmor_parser --skip-kernel-load --skip-cache /etc/apparmor.d/weave
    check "$h: the units are valid" shell "$h" 'systemd-analyze verify --man=no weave.service && XDG_RUNTIME_DIR=/run systemd-analyze verify --man=no --user /usr/lib/systemd/user/weave.service'
    shell "$h" 'systemctl enable --quiet --now podman.socket; umask 077; cp /packages/password /etc/weave/password; echo "password-file = /etc/weave/password" >>/etc/weave/weave.conf'
  done
  shell host2 'echo "peer = 10.99.0.1" >>/etc/weave/weave.conf'
  for h in host1 host2; do
    check "$h: the unit starts, and says when weave works" shell "$h" 'systemctl enable --now weave && weave status'
  done
  check "the hosts join" await says "established" on host2 weave status connections

  # A rootless daemon, beside root's.
  add_anna host2
  check "host2: a user's unit starts" anna host2 'mkdir -p ~/.config/weave; echo "peer = 127.0.0.1:6783" >~/.config/weave/weave.conf
    cp /packages/password ~/.config/weave/password; echo "password-file = $HOME/.config/weave/password" >>~/.config/weave/weave.conf
    systemctl --user enable --now weave && weave status'
  check "host2: a user's container joins" anna host2 'unshare -Urn sleep 1000 >/dev/null 2>&1 & until grep -qx sleep /proc/$!/comm; do sleep 0.05; done
    weave attach $!; weave status connections'
  anna host2 'systemctl --user disable --quiet --now weave'

  require "host1: a container joins" container host1 c1
  require "host2: a container joins" container host2 c2
  c1=$(address host1 c1) c2=$(address host2 c2)
  check "host1's container reaches host2's" await reach host1 c1 "$c2"
  check "host2's container reaches host1's" await reach host2 c2 "$c1"

  check "host1: apt upgrades the package" shell host1 'apt-get install -y /packages/new/*_'"$arch"'.deb'
  check "host1: the configuration is kept" shell host1 'grep -qx "password-file = /etc/weave/password" /etc/weave/weave.conf'
  check "host1: the new daemon runs" says "$version" on host1 weave report -f '{{.Version}}'
  check "the containers still reach each other" await reach host2 c2 "$c1"
  check "host1: the container has its address" test "$(address host1 c1)" = "$c1"

  shell host1 'weave setup-podman --all >/dev/null'
  check "host1: a removal is aborted" abort_removal
  check "host1: weave runs again, with Podman's hook" shell host1 'systemctl is-active weave && grep -e --all /etc/containers/oci/hooks.d/weave.json'
  shell host1 'weave setup-podman --remove; systemctl disable --quiet weave'
  check "host1: a removal is aborted while the unit is not enabled" abort_removal
  check "host1: weave runs again" shell host1 'systemctl is-active weave && systemctl enable weave'
  check "host1: abort-deconfigure starts weave" shell host1 'systemctl stop weave && /var/lib/dpkg/info/weave.postinst abort-deconfigure && systemctl is-active weave'
  daemon=$(on host1 systemctl show -P MainPID weave)
  shell host1 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d'
  check "host1: dpkg reinstalls the package under a policy-rc.d" shell host1 'dpkg -i /packages/new/*_'"$arch"'.deb'
  check "host1: a removal is aborted under it" abort_removal
  check "host1: neither has touched the daemon" test "$(on host1 systemctl show -P MainPID weave)" = "$daemon"
  on host1 rm /usr/sbin/policy-rc.d

  name=$(on host1 weave report -f '{{.Router.Name}}')
  check "host1: apt removes the package" shell host1 'apt-get remove -y weave'
  check "host1: the daemon is stopped" not on host1 pgrep -x weave
  check "host1: AppArmor's profile is gone" not on host1 test -e /etc/apparmor.d/weave
  check "host1: configuration and state stay" on host1 test -s /etc/weave/weave.conf -a -s /var/lib/weave/weave.db
  check "host1: apt installs it again" shell host1 'apt-get install -y /packages/new/*_'"$arch"'.deb && systemctl start weave'
  check "host1: it is the same host" says "$name" on host1 weave status
  check "the containers reach each other again" await reach host2 c2 "$c1"
  check "host1: apt purges the package, and says how to free its addresses" says "weave remove $name" shell host1 'apt-get purge -y weave'
  check "host1: nothing is left" shell host1 '! ls -d /etc/weave/weave.conf /var/lib/weave /run/weave* /etc/systemd/system/*/weave.service 2>/dev/null && ! ip link show weave'

  check "host2: the .deb makes way for the .rpm" shell host2 'apt-get remove -y weave && rm -f /etc/weave/weave.conf && rpm -i --nodeps /packages/old/*.rpm'
  shell host2 'printf "%s\n" "password-file = /etc/weave/password" "log-level = debug" >/etc/weave/weave.conf'
  check "host2: its unit starts" shell host2 'systemctl enable --now weave && weave status'
  check "host2: rpm upgrades it" shell host2 'rpm -U --nodeps /packages/new/*.'"$(uname -m)"'.rpm'
  check "host2: AppArmor's profile is kept" on host2 grep -qF '"/usr/bin/weave"' /etc/apparmor.d/weave
  check "host2: the configuration is kept" on host2 grep -qx "log-level = debug" /etc/weave/weave.conf
  check "host2: the new daemon runs" says "$version" on host2 weave report -f '{{.Version}}'
  check "host2: rpm removes it" shell host2 'rpm -e weave && ! pgrep -x weave && ! systemctl is-enabled weave && ! test -e /etc/apparmor.d/weave'

  check "host2: the archive installs itself" shell host2 'tar -C /tmp -xf /packages/new/*-linux-'"$arch"'.tar.gz && /tmp/weave-*/install.sh && systemctl start weave && weave status'
  check "host2: with AppArmor's profile" on host2 grep -qF '"/usr/local/bin/weave"' /etc/apparmor.d/weave
  check "host2: the unit sets Podman up" shell host2 'echo "runtime = podman" >>/etc/weave/weave.conf && systemctl restart weave &&
    podman run --rm --network=none --label weave=true --rootfs /srv/c2 /bin/busybox ip link show ethwe'
  check "host2: and removes itself" shell host2 '/tmp/weave-*/install.sh purge && ! pgrep -x weave && ! ls -d /usr/local/bin/weave /var/lib/weave/weave.db 2>/dev/null'
  check "host2: a user's installation says what PATH lacks" says "export PATH=/home/anna/.local/bin:" anna host2 '/tmp/weave-*/install.sh && /tmp/weave-*/install.sh uninstall'
  check "host2: Podman runs the image" says "weave $version" shell host2 'podman load -q -i /packages/new/*-linux-'"$arch"'.oci.tar &&
    podman run --rm --network=host "$(podman images -q localhost/weave)" version'
  check "host2: a daemon in a container attaches another one" shell host2 'mkdir -p /var/lib/weave; podman run -d --name weave --log-driver journald --privileged --network host --pid host \
      -v /var/lib/weave:/var/lib/weave -v /run:/run "$(podman images -q localhost/weave)"
    for n in {1..60}; do podman exec weave weave status >/dev/null 2>&1 && break; sleep 0.5; done
    podman exec weave weave attach c2'
}

# join_interrupted ends a join while the host's policy gives way. The unit's daemon must complete it.
join_interrupted() {
  local h
  for h in host1 host2; do
    booted $h
    shell $h "$install_new; weave launch"
  done
  shell host1 'seq -f "allow 10.32.0.1 -> 10.32.0.2 tcp %g" 1000 >/tmp/policy; echo "default deny" >>/tmp/policy; weave policy set /tmp/policy' # takes a while to apply
  shell host2 'echo "default deny" >/tmp/policy; weave policy set /tmp/policy'
  shell host2 "env --default-signal=INT weave join $(on host1 weave invite | cut -d ' ' -f 4) >/tmp/said 2>&1 &"'
    until compgen -G "/var/lib/weave/policy-before-join-*" || ! kill -0 $!; do :; done
    kill -INT $! || true
    wait
    cat /tmp/said
    grep -q "has joined" /tmp/said'
  await says established on host1 weave status connections
}

# weave_net_files writes stand-ins for Weave Net's script and for the unit that its users have. The script notes its calls.
weave_net_files() {
  local dir=$tmp/packages/weave-net
  mkdir "$dir"
  printf '#!/bin/sh\n# weave script\necho "$1" >>"$HOME/weave-net.calls"\n' | install /dev/stdin "$dir/script"
  cat >"$dir/weave.service" <<END
[Service]
Type=notify
NotifyAccess=all
Environment=HOME=%h
ExecStartPre=/packages/weave-net/script launch --no-restart
ExecStart=/bin/sh -c 'systemd-notify --ready; exec sleep infinity'
ExecStop=/packages/weave-net/script stop
[Install]
WantedBy=multi-user.target default.target
END
}

# weave_net_state prints what shows that host1's system and user units of Weave Net run undisturbed.
weave_net_state() {
  local show='show -p ActiveState,MainPID,InvocationID,FragmentPath weave; cat ~/weave-net.calls'
  shell host1 "systemctl $show; ls /etc/systemd/system/*/weave.service"
  anna host1 "systemctl --user $show; ls ~/.config/systemd/user/*/weave.service"
}
spares_weave_net() { # shell or anna, script
  "$1" host1 "$2"
  weave_net_state | diff "$tmp/weave-net.state" -
}

# test_weave_net installs, upgrades and removes weave in each way while units of Weave Net run. It needs a host1 without weave.
test_weave_net() {
  local as what script deb="/packages/new/*_$arch.deb" rpm install='/tmp/weave-*/install.sh'
  rpm="--nodeps /packages/new/*.$(uname -m).rpm"
  add_anna host1
  require "Weave Net: root's unit starts" shell host1 "tar -C /tmp -xf /packages/new/*-linux-$arch.tar.gz
    cp /packages/weave-net/weave.service /etc/systemd/system; systemctl enable --now weave"
  require "Weave Net: a user's unit starts" anna host1 'install -Dm 644 -t ~/.config/systemd/user /packages/weave-net/weave.service
    systemctl --user enable --now weave'
  weave_net_state >"$tmp/weave-net.state"
  while IFS='|' read -r as what script; do
    check "Weave Net: it runs on after $what" spares_weave_net "$as" "$script"
  done <<END
shell|apt's installation|apt-get install -y /packages/old/*.deb
shell|apt's upgrade|$install_new
shell|a launch, which warns of it|weave launch --runtime none 2>/tmp/said; grep 'will not start at boot: the unit weave.service' /tmp/said
shell|weave stop and reset|weave stop; weave reset --force
shell|apt's removal|apt-get remove -y weave
shell|apt's purge|apt-get purge -y weave
shell|rpm's installation|rpm -i --nodeps /packages/old/*.rpm
shell|rpm's upgrade|rpm -U $rpm
shell|rpm's removal|rpm -e weave
shell|the archive's installation and upgrade|$install; $install
shell|the archive's removal and purge|$install uninstall; $install purge
anna|a user's installation and removal|$install; $install uninstall
anna|a user's purge|$install; $install purge
END

  check "Weave Net: install.sh neither replaces nor runs its script" spares_weave_net shell "cp /packages/weave-net/script /usr/local/bin/weave
    for verb in install uninstall purge; do if $install \$verb; then exit 1; fi; done
    cmp /packages/weave-net/script /usr/local/bin/weave; rm /usr/local/bin/weave"
  check "Weave Net: nothing overwrites its unit" spares_weave_net shell "unit=/usr/lib/systemd/system/weave.service
    cp /packages/weave-net/weave.service \$unit
    if dpkg -i $deb || rpm -i $rpm || PREFIX=/usr $install || PREFIX=/usr $install uninstall; then exit 1; fi
    cmp /packages/weave-net/weave.service \$unit"
}

mkdir "$tmp/packages"
require "packages.sh builds the packages" build
[ "$mode" != all ] || check "the same commit gives the same bytes in another directory" build_again
check "the manifest runs the image that was built" runs_image "$tmp/packages/new" "localhost/weave:$version"
[[ $mode != all && $mode != ci ]] || check "REGISTRY renames both" runs_image "$tmp/packages/old" registry.example:5000/net/weave:0.6.9
check "the version sorts above those of earlier releases" dpkg --compare-versions \
  "$(dpkg-deb -f "$tmp/packages/new/"*_"$arch".deb Version)" gt 0.1.0~99999999999999.fffffff
stand_in texlive-binaries 9999 # other packages break earlier versions
printf '{name: texlive, arch: %s, version: "1", contents: [{src: %s, dst: /usr/bin/weave}]}\n' "$arch" "$tmp/stand-in/texlive-binaries/usr/bin/weave" \
  >"$tmp/texlive.yaml"
nfpm=$(command -v nfpm || scripts/gotool.sh "${NFPM:-$(sed -n 's/^NFPM := //p' Makefile)}")
"$nfpm" package --config "$tmp/texlive.yaml" --target "$tmp/packages/texlive.rpm" >/dev/null
busybox_files
weave_net_files
echo "a password" >"$tmp/packages/password"
chmod -R a+rX "$tmp/packages"

# shellcheck source=scripts/stories.sh
. scripts/stories.sh
# shellcheck source=scripts/starts.sh
. scripts/starts.sh
# shellcheck source=scripts/get-started.sh
. scripts/get-started.sh
# shellcheck source=scripts/migration.sh
. scripts/migration.sh
[ "$mode" != migrate ] || { test_migration; exit 0; }
[ "$mode" = readme ] || [ "$mode" = ci ] || [ -n "${STORIES:-}" ] || test_get_started
[ "$mode" != start ] || exit 0
[ "$mode" = readme ] || [ "$mode" = ci ] || test_stories
[ "$mode" != stories ] || exit 0
start_hosts README 2
test_readme
[ "$mode" != readme ] || exit 0
[ "$mode" != all ] || test_cgo
# shellcheck source=scripts/test-boot.sh
. scripts/test-boot.sh
test_boot
test_units
test_image_and_plugin
test_tex
test_purge_in_use
end_hosts
start_hosts "life cycle" 2
test_life_cycle
test_weave_net
end_hosts
start_hosts "interrupted join" 2
check "a join that is interrupted late completes" join_interrupted
end_hosts
test_migration
