# shellcheck shell=bash
# test-boot.sh: checks of what comes back at boot, and of Docker's wait for weave. test-packages.sh sources it.
# shellcheck disable=SC2016 # the hosts' shells expand what is in single quotes

# Without an answer from weave's driver, Docker takes 99 s or more. The limit leaves room for a busy machine.
docker_starts() { on "$1" timeout 45 systemctl "${2:-start}" docker; } # host, verb
web_runs() { says true on "$1" docker inspect -f '{{.State.Running}}' web; } # host
reboot_host() { power_off "$1" && boot "$1" && booted "$1"; } # host

# test_boot needs two hosts with the package, Docker's images and the user anna. It leaves them reset.
test_boot() {
  local h join web='docker run -d --name web --restart always --stop-timeout 0 --network weave nginx'
  check "boot: launch tells a user who does not linger" says "loginctl enable-linger" shell host1 'mv /var/lib/systemd/linger/anna /tmp
    runuser -l anna -c "weave launch"'
  check "boot: that user resets" shell host1 'runuser -l anna -c "weave reset"'
  on host1 mv /tmp/anna /var/lib/systemd/linger

  require "boot: host1 launches at an address that the boot lacks" shell host1 "ip addr add 10.99.0.11/24 dev eth0; systemctl start docker
    weave launch --host 10.99.0.11 --ipalloc-range 10.50.0.0/16; $web"
  join=$(on host1 weave invite 2>/dev/null)
  require "boot: host2 is invited with --no-restart" shell host2 "systemctl start docker; $join --ipalloc-range 10.50.0.0/16 --no-restart; $web"
  for h in host1 host2; do require "boot: $h reboots" reboot_host $h; done

  check "boot: Docker does not wait for a unit that waits" docker_starts host1
  check "boot: Docker does not wait for a daemon that stays down" docker_starts host2
  check "boot: --no-restart keeps weave down" not on host2 weave status
  on host1 ip addr add 10.99.0.11/24 dev eth0
  check "boot: weave starts when its address is there, with its options" await says 10.50.0.0/16 on host1 weave status
  check "boot: it starts the container that Docker could not" await web_runs host1
  check "boot: the unit with the packaged file has the invited host's options" says 10.50.0.0/16 shell host2 'systemctl start weave; weave status'
  check "boot: it has its peers too" says 10.99.0.11 on host2 weave status targets
  check "boot: weave's network works after Docker has started without it" await web_runs host2

  shell host1 'kill -STOP "$(systemctl show -P MainPID weave)"'
  check "boot: Docker restarts while the daemon is stalled" docker_starts host1 restart
  shell host1 'systemctl kill --kill-whom=main --signal=CONT weave'
  check "boot: the daemon then starts the container" await web_runs host1

  check "boot: a container does not start while the daemon is stalled" shell host1 'systemctl kill --kill-whom=main --signal=STOP weave
    ! docker restart web'
  shell host1 'systemctl kill --kill-whom=main --signal=CONT weave'
  check "boot: the daemon starts that one too" await web_runs host1

  check "boot: stop ends the unit, and the start at boot" shell host1 'weave stop; ! systemctl is-active weave && ! weave systemd at-boot'
  for h in host1 host2; do shell $h 'docker rm -f web; weave reset --force' >/dev/null; done
  check "boot: no process is left after a reset" await not on host1 pgrep -x weave
}
