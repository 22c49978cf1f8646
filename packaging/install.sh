#!/bin/sh
# install.sh [install|uninstall|purge]: installs or removes weave as the packages do, without a package manager.
#
# PREFIX is the installation prefix: /usr/local, or ~/.local for an ordinary user. DESTDIR is another root file system to write to; nothing
# is started or stopped then. uninstall keeps the configuration and the state, purge removes them too.
set -eu
cd "$(dirname "$0")"
destdir=${DESTDIR:-}
user=
if [ "$(id -u)" -ne 0 ] && [ -z "$destdir" ]; then
  user=yes
fi
prefix=${PREFIX:-${user:+$HOME/.local}}
prefix=${prefix:-/usr/local}
case $prefix in
  /*) ;;
  *)
    echo "PREFIX is $prefix, should be an absolute path such as /usr/local" >&2
    exit 1
    ;;
esac
bindir=$prefix/bin
if [ -n "$user" ]; then # where systemd looks for a user's units
  units=${XDG_DATA_HOME:-$HOME/.local/share}/systemd
  etc=${XDG_CONFIG_HOME:-$HOME/.config}/weave
else
  units=$prefix/lib/systemd
  etc=/etc/weave
fi

# files lists what is installed: mode, source, destination. The mode "link" makes a symbolic link.
files() {
  cat <<END
755 weave $bindir/weave
644 weave.1 $prefix/share/man/man1/weave.1
644 completion/weave.bash $prefix/share/bash-completion/completions/weave
644 completion/weave.zsh ${ZSHDIR:-$prefix/share/zsh/site-functions}/_weave
644 completion/weave.fish $prefix/share/fish/vendor_completions.d/weave.fish
644 copyright $prefix/share/doc/weave/copyright
644 monitoring/grafana-dashboard.json $prefix/share/weave/grafana-dashboard.json
644 monitoring/prometheus-alerts.yml $prefix/share/weave/prometheus-alerts.yml
644 systemd/user/weave.service $units/user/weave.service
644 systemd/user/weave-boot.service $units/user/weave-boot.service
link ../weave-boot.service $units/user/default.target.wants/weave-boot.service
END
  [ -n "$user" ] || cat <<END
644 systemd/system/weave.service $units/system/weave.service
644 systemd/system/weave-boot.service $units/system/weave-boot.service
link ../weave-boot.service $units/system/multi-user.target.wants/weave-boot.service
644 systemd/system/weave-docker.service $units/system/weave-docker.service
link ../weave-docker.service $units/system/docker.service.wants/weave-docker.service
644 weave.conf $prefix/share/weave/weave.conf
644 apparmor-profile $prefix/share/weave/apparmor-profile
END
}

# step runs one of the packages' scripts on this host.
step() { # name, argument
  [ -z "$destdir$user" ] || return 0
  sed "s|@bindir@|$bindir|g" "scripts/$1.sh" | sh -s "$2"
}

install_all() {
  if [ -z "$destdir" ] && timeout 5 "$program" report -f '{{.Version}}' 2>/dev/null | grep -q '^0\.[1-5]\.'; then
    refuse "the running daemon is older than 0.6.0: upgrade through 0.6.0, or run 'weave stop', reboot, and install again"
  fi
  files | while read -r mode from to; do
    mkdir -p "$destdir$(dirname "$to")"
    if [ "$mode" = link ]; then
      ln -sfn "$from" "$destdir$to"
      continue
    fi
    rm -f "$destdir$to.new"
    case $from in
      systemd/* | apparmor-profile) sed "s|@bindir@|$bindir|g" "$from" >"$destdir$to.new" ;;
      *) cp "$from" "$destdir$to.new" ;;
    esac
    chmod "$mode" "$destdir$to.new"
    mv -f "$destdir$to.new" "$destdir$to" # atomically: a daemon may be running, and others may start the program
  done
  if [ ! -e "$destdir$etc/weave.conf" ]; then
    mkdir -p "$destdir$etc"
    (umask 077 && cp weave.conf "$destdir$etc/weave.conf")
    chmod 600 "$destdir$etc/weave.conf"
  fi
  step postinstall configure
  [ -z "$destdir" ] || return 0
  case :$PATH: in
    *:"$bindir":*) ;;
    *) echo "$bindir is not in your PATH: export PATH=$bindir:\$PATH" >&2 ;;
  esac
  echo "Installed. Next: weave launch, or weave migrate if this host has Weave Net. The daemon also takes options from $etc/weave.conf"
}

remove_all() {
  if [ -n "$user" ] && [ -x "$bindir/weave" ]; then
    "$bindir/weave" setup-podman --remove
    "$bindir/weave" stop
  fi
  step preremove remove
  files | while read -r _ _ to; do
    rm -f "$destdir$to"
  done
  rmdir "$destdir$prefix/share/doc/weave" "$destdir$prefix/share/weave" "$destdir$units/system/docker.service.wants" 2>/dev/null || true
}

refuse() {
  echo "$1" >&2
  exit 1
}

# TeX Live and Weave Net also have a program named weave, and Weave Net's users a unit. These must not be replaced, run or removed.
program=$destdir$bindir/weave
if [ -e "$program" ]; then
  grep -qF 'weave script' "$program" || refuse "$program is another program, probably TeX's: choose another PREFIX"
  [ "$(head -c 2 "$program")" != '#!' ] || refuse "$program is Weave Net's script: mv $program $program-net, and change its path in the unit that runs it"
fi
for unit in "$destdir$units"/system/weave.service "$destdir$units"/user/weave.service; do
  if [ -s "$unit" ] && ! grep -qF -e --foreground "$unit"; then
    refuse "$unit runs another program, probably Weave Net: move it to /etc/systemd/$(basename "$(dirname "$unit")")"
  fi
done

case ${1:-install} in
  install) install_all ;;
  uninstall)
    remove_all
    step postremove remove
    ;;
  purge)
    if [ -n "$user" ] && [ -x "$bindir/weave" ]; then
      "$bindir/weave" reset --force </dev/null # it would ask on a terminal
    fi
    remove_all
    rm -f "$destdir$etc/weave.conf"
    step postremove purge
    ;;
  *)
    echo "usage: install.sh [install|uninstall|purge]" >&2
    exit 1
    ;;
esac
