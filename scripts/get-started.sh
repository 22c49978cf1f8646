# shellcheck shell=bash disable=SC2016 # the hosts' shells expand what is in single quotes
# get-started.sh: types docs/get-started.md on three hosts with systemd and Docker, and on a laptop. test-packages.sh sources it.
: "${tmp:?}" "${arch:?}" "${import_images:?}"
page=docs/get-started.md

page_block() { # language, heading: prints the code blocks in that language, of one section or of all
  awk -v fence='```'"$1" -v heading="${2:-}" '/^## / { here = heading == "" || $0 == "## " heading }
    /^```/ { block = $0 == fence; next } here && block' $page
}

# page_files writes the files of the page's images. There is no registry, so busybox stands in for nginx and redis.
page_files() {
  local dir=$tmp/packages/page
  cp -a "$tmp/packages/busybox" "$dir"
  ln -s busybox "$dir/bin/nc"
  echo '<title>Welcome to nginx!</title>' >"$dir/www/index.html"
  printf '#!/bin/sh\nexec busybox nc -ll -p 6379 -e busybox echo PONG\n' >"$dir/bin/redis-server"
  printf '#!/bin/sh\nbusybox nc -w "${4:-2}" "$2" 6379 </dev/null\n' >"$dir/bin/redis-cli" # -h HOST [-t SECONDS] ping
  chmod -R a+rX "$dir"
  chmod a+x "$dir"/bin/redis-*
  page_block yaml >"$tmp/packages/compose.yaml"
}

# page_host gives a host what the page presumes: the images, the package and the Compose file.
page_host() { # host
  booted "$1"
  shell "$1" 'cd; cp /packages/compose.yaml /packages/new/*_'"$arch"'.deb .
    import() { tar -C /packages/page -c . | docker import -c "ENV PATH=/bin" -c "STOPSIGNAL SIGKILL" -c "CMD $2" - "$1"; }
    import nginx "httpd -f -h /www"; import redis redis-server'
}

# on_laptop runs a script on the laptop. Like plain Debian, it has no resolvconf until the page installs one. That stand-in writes the file
# that only the laptop sees as /etc/resolv.conf.
on_laptop() { # script
  nsenter -t "$(pid_of laptop)" -m -n -p -- env -i -C "$tmp/laptop" PATH="$tmp/laptop:/usr/sbin:/usr/bin:/sbin:/bin" timeout 60 bash -ec "$1" </dev/null
}

page_laptop() {
  mkdir "$tmp/laptop"
  printf '#!/bin/sh\nexec "$@"\n' >"$tmp/laptop/sudo"
  printf '#!/bin/sh\nif [ "$1" = -a ]; then cat; fi >"${0%%/*}/resolv.conf"\n' >"$tmp/laptop/openresolv"
  printf '#!/bin/sh\ncase " $* " in *" openresolv "*) cp "${0%%/*}/openresolv" "${0%%/*}/resolvconf" ;; esac\n' >"$tmp/laptop/apt"
  chmod +x "$tmp/laptop"/*
  start_laptop
  on_laptop 'file=$(realpath -m /etc/resolv.conf); [ -e "$file" ] || install -D /dev/null "$file" # it may be a link into /run
    touch resolv.conf; mount --bind resolv.conf "$file"'
}

# enter runs one command of the page. The harness performs scp and reboot, because the hosts have no SSH server and no firmware.
enter() { # host or laptop, command
  case $1:$2 in
  laptop:"scp root@host1:"*" .")
    local file=${2#*:}
    on host1 cat "/root/${file% .}" >"$tmp/laptop/${file% .}"
    ;;
  laptop:*) on_laptop "$2" ;;
  *) shell "$1" "cd; $2" ;;
  esac
}

restart_host() { # host
  power_off "$1"
  boot "$1"
  booted "$1"
}

prints() { # output, host or laptop, command
  local out
  out=$(enter "$2" "$3") || true
  printf '%s\nwant: %s\n' "$out" "$1"
  [ "$out" = "$1" ]
}

# type_section types the console blocks of a section. A command with a shown output, and a trace, are repeated until they succeed, because a
# change takes a moment to reach other hosts. Every other command runs once.
type_section() { # heading
  local line hosts=() commands=() outputs=() n=-1 input='' i command join='' rebooting=''
  while IFS= read -r line; do
    if [ -n "$input" ]; then
      commands[n]+=$'\n'$line
      [ "$line" != END ] || input=''
    elif [[ $line =~ ^(host[1-3]|laptop)\$\ (.+) ]]; then
      n=$((n + 1))
      hosts[n]=${BASH_REMATCH[1]} commands[n]=${BASH_REMATCH[2]} outputs[n]=''
      [[ $line != *"<<'END'" ]] || input=yes
    else
      outputs[n]+=${outputs[n]:+$'\n'}$line
    fi
  done < <(page_block console "$1")
  [ $n -ge 0 ] || { echo "$page has no commands under \"$1\"" && return 1; }

  for i in "${!commands[@]}"; do
    command=${commands[i]}
    echo "${hosts[i]}\$ $command"
    if [ "$command" = reboot ]; then
      rebooting+=" ${hosts[i]}"
      [ "${commands[i + 1]:-}" = reboot ] || { each "$rebooting" restart_host; rebooting=''; }
    elif [[ $command == "weave invite"* ]]; then
      join=$(enter "${hosts[i]}" "$command")
      [[ $join == "weave launch --join "*@* ]] || { echo "$join"$'\n'"want: ${outputs[i]}" && return 1; }
    elif [[ $command == "weave join "* ]]; then
      enter "${hosts[i]}" "${join/launch --join/join}" # as a terminal shows it
    elif [ -n "${outputs[i]}" ]; then
      await prints "${outputs[i]}" "${hosts[i]}" "$command"
    elif [[ $command == "weave trace "* ]]; then
      await enter "${hosts[i]}" "$command"
    else
      enter "${hosts[i]}" "$command"
    fi
  done
}

test_get_started() {
  local heading headings
  scripts/tools.sh wg-quick wireguard-go curl
  page_files
  start_hosts "Get started" 3
  require "Get started: three hosts boot" each "host1 host2 host3" page_host
  require "Get started: a laptop boots" page_laptop
  mapfile -t headings < <(sed -n 's/^## //p' $page)
  for heading in "${headings[@]}"; do require "Get started: $heading" type_section "$heading"; done
  end_hosts
}
