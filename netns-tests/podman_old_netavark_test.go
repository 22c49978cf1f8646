package netnstests

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// The tests in this file pair a Podman that has plugins with netavark 1.4, which has none, as Ubuntu 24.04 does.

// oldHelpers is where scripts/test-engines.sh puts that netavark and its aardvark-dns.
const oldHelpers = "/opt/old-netavark"

func needsOldNetavark(t *testing.T) {
	t.Helper()
	needsDrivers(t)
	needs(t, "newuidmap", "slirp4netns")
	if _, err := os.Stat(oldHelpers + "/netavark"); err != nil {
		skip.Because(t, "netavark 1.4 is missing: scripts/test-engines.sh gets it with scripts/old-netavark.sh")
	}
}

// oldNetavarkNetworks is podmanNetworks on hosts whose own configuration selects the old netavark. That survives a reboot.
func oldNetavarkNetworks(t *testing.T, hosts []engineHost) {
	for _, h := range hosts {
		h.stopEngine(t)
		writeOn(t, h.Machine, "/etc/containers/containers.conf.d/10-old.conf",
			"[engine]\nhelper_binaries_dir = [\""+oldHelpers+"\", \"/usr/libexec/podman\", \"/usr/lib/podman\"]\n")
		good(t, h.weave("setup-podman"))
		h.startEngine(t)
		prints(t, `^netavark 1\.4`, h.client, "info", "-f", "{{.Host.NetworkBackendInfo.Version}}")
	}
	podmanNetworks(t, hosts)
}

func TestPodmanOldNetavarkWaysIn(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsOldNetavark(t)
	tryWays(t,
		way{"old netavark as user", engineHost{engine: "podman", user: true}, oldNetavarkNetworks, byNetwork},
		way{"old netavark", engineHost{engine: "podman"}, oldNetavarkNetworks, byNetwork},
	)
}

// A user's story with the old netavark at the usual path, from an earlier weave's set-up to the upgrade of netavark. Root's host has the
// old one too.
func TestPodmanOldNetavark(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsOldNetavark(t)
	needs(t, "docker-compose", "curl")
	all := machines(t, 2)
	root := newPodmanShell(t, all[0], false)
	user := newPodmanShell(t, all[1], true)
	const joins = "Containers join with: podman run --network weave ..."
	for _, s := range []podmanShell{root, user} {
		good(t, s.Run("sh", "-ec", "for p in netavark aardvark-dns; do mount --bind "+oldHelpers+"/$p /usr/lib/podman/$p; done"))
		writeOn(t, s.Machine, "/etc/containers/containers.conf.d/infra.conf", "[engine]\ninfra_image = \"localhost/pause\"\n")
		s.importImages(t)
		good(t, s.sh(`podman import -q --change 'CMD ["sleep","1000"]' /run/image.tar pause`))
		s.launches(t, "weave launch --runtime=podman "+root.Host.IP, joins)
	}
	const setting, check = "$CONFIG/containers.conf.d/50-weave-helpers.conf", "weave check | grep \"Podman's networks\""
	for _, step := range []struct {
		name string
		try  func(t *testing.T)
	}{
		{"an earlier set-up", func(t *testing.T) {
			good(t, user.sh("rm "+setting+" && podman create --name web --network weave -p 8080:80 nginx"))
			bad(t, user.sh("podman start web"), "--plugin-directory")
			user.says(t, "^warning .* cannot run plugins.*'weave stop && weave launch --resume'$", check)
			good(t, user.sh("podman network create own && podman run --rm --network own busybox ip link show eth0"))
			user.launches(t, "weave stop && weave launch --resume", joins)
			user.says(t, "^ok .*weave-helpers/netavark$", check)
			good(t, user.sh("podman start web"))
			root.says(t, "^hello$", "podman run --rm --network weave busybox"+fetchPage+"web")
			root.says(t, "^hello$", "curl -sm2 "+user.Host.IP+":8080")
		}},
		{"beside a bridge", func(t *testing.T) {
			good(t, user.sh("podman run -d --name near --network own nginx && podman run -d --name both --network weave --network own nginx"))
			user.says(t, "^hello$", "podman exec both"+fetchPage+"near")
			user.says(t, "^hello$", "podman exec both"+fetchPage+"web")
			user.says(t, "dev eth[01] ", "podman exec both ip route get 192.0.2.1")
			bad(t, user.sh("podman run --rm --network own --network weave:ip=192.0.2.9 busybox true"), "192.0.2.9")
			user.says(t, "^hello$", "podman exec both"+fetchPage+"near")
			good(t, user.sh("podman rm -f -t0 both near"))
		}},
		{"no way round on one host", func(t *testing.T) {
			good(t, root.sh("podman network create -d weave apart && podman run -d --name vault --network apart nginx"))
			good(t, root.sh("podman run -d --name db --network weave nginx && podman run -d --name guest --network weave nginx"))
			root.says(t, "^hello$", "podman exec guest"+fetchPage+"db")
			good(t, root.Policy("default allow\ngroup guests name guest\ngroup dbs name db\ndeny guests -> dbs\n"))
			addresses := strings.Fields(good(t, root.sh(`for c in db vault; do podman exec $c ip -o -4 addr; done | awk -F'[ /]+' '$2 != "lo" { print $4 }'`)))
			if len(addresses) != 4 {
				t.Fatalf("want an address in the network and one on the way out for each, got %q", addresses)
			}
			root.says(t, "^$", "podman exec guest sh -c 'for a in db vault "+strings.Join(addresses, " ")+"; do timeout 1 wget -qO- $a & done; wait'")
			good(t, root.sh("weave policy clear && podman rm -f -t0 vault db guest && podman network rm apart"))
		}},
		{"pods", func(t *testing.T) {
			writeOn(t, user.Machine, "/run/pod.yaml", "{apiVersion: v1, kind: Pod, metadata: {name: played}, spec: {containers: [{name: a, image: localhost/nginx}]}}")
			good(t, user.sh("podman kube play --network weave /run/pod.yaml"))
			good(t, root.sh("podman pod create --name made --network weave && podman run -d --pod made --name member nginx"))
			root.says(t, "^hello$", "podman exec member"+fetchPage+"played")
			user.says(t, "^hello$", "podman exec played-a"+fetchPage+"made")
			good(t, user.sh("podman pod rm -f -t0 played"))
			good(t, root.sh("podman pod rm -f -t0 made"))
		}},
		{"Compose", func(t *testing.T) {
			must(t, root.StartPodman(), user.StartUserEngine("podman"))
			composeAcross(t, root, user, "", "networks: {default: {driver: weavemesh}}")
			composeAcross(t, root, user, composeLabel, "")
		}},
		{"a setting that overrides weave's", func(t *testing.T) {
			const later = "$CONFIG/containers.conf.d/90-own.conf"
			good(t, root.sh(`printf '[engine]\nhelper_binaries_dir = ["/usr/lib/podman"]\n' >`+later))
			if r := root.launches(t, "weave stop && weave launch --resume", "--label weave=true"); !strings.Contains(r.Stderr, "weave-helpers first in") {
				t.Errorf("want the remedy: %v", r)
			}
			good(t, root.sh("rm "+later))
		}},
		{"reset under a running service", func(t *testing.T) {
			good(t, root.sh("weave reset --force"))
			if left := root.traces(t); left != "" {
				t.Errorf("reset left\n%s", left)
			}
			good(t, root.sh("rm $BIN/weave && podman --remote run --rm --network bridge busybox ip link show eth0"))
		}},
		{"upgrade of netavark", func(t *testing.T) {
			good(t, user.sh("podman stop -t0 web"))
			must(t, user.StopPodman())
			// The user's pause process has mounts of its own.
			good(t, user.Run("umount", "-l", "/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns"))
			good(t, user.sh("podman system migrate && podman start web"))
			if version := good(t, user.sh("podman info -f {{.Host.NetworkBackendInfo.Version}}")); strings.HasPrefix(version, "netavark 1.4") {
				t.Fatalf("Podman still has %s", version)
			}
			user.launches(t, "weave stop && weave launch --resume", joins)
			good(t, user.sh("test ! -e "+setting))
			user.says(t, "^hello$", "podman run --rm --network weave busybox"+fetchPage+"web")
		}},
	} {
		if !t.Run(step.name, step.try) {
			return
		}
	}
}

// fetchPage is the command by which a container asks another for its page.
const fetchPage = " timeout 2 wget -qO- "

// says waits until a line prints what the pattern want matches.
func (s podmanShell) says(t *testing.T, want, line string) {
	t.Helper()
	prints(t, want, func(...string) lab.Result { return s.sh(line) })
}

// composeLabel attaches a service of Compose without a driver.
const composeLabel = `labels: {weave: "true"}`

// composeAcross starts a service of one project on each of two hosts, through Podman's service. They must reach each other by the services'
// names. each is a setting of both services, and rest is the end of the file.
func composeAcross(t *testing.T, one, two podmanShell, each, rest string) {
	t.Helper()
	const compose = "DOCKER_HOST=unix://${XDG_RUNTIME_DIR:-/run}/podman/podman.sock docker-compose -f /run/shop/compose.yaml "
	project := fmt.Sprintf("services:\n  db: {image: localhost/nginx, container_name: first, %s}\n"+
		"  office: {image: localhost/nginx, container_name: second, %[1]s}\n%s\n", each, rest)
	for service, s := range map[string]podmanShell{"db": one, "office": two} {
		writeOn(t, s.Machine, "/run/shop/compose.yaml", project)
		good(t, s.sh(compose+"up -d "+service))
	}
	two.says(t, "^hello$", "podman exec second"+fetchPage+"db")
	one.says(t, "^hello$", "podman exec first"+fetchPage+"office")
	good(t, one.sh("podman restart -t0 first"))
	two.says(t, "^hello$", "podman exec second"+fetchPage+"db")
	good(t, one.sh(compose+"down -t0"))
	good(t, two.sh(compose+"down -t0"))
}

// A Podman without plugins has only labels. launch and check say so, and Compose's names resolve across hosts by them.
func TestPodmanComposeByLabel(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns", "docker-compose")
	all := machines(t, 2)
	root := newPodmanShell(t, all[0], false)
	user := newPodmanShell(t, all[1], true)
	for _, s := range []podmanShell{root, user} {
		s.importImages(t)
		s.launches(t, "weave launch --runtime=podman "+root.Host.IP, forThisPodman(t, "podman run --network weave ..."))
	}
	if !hasDrivers(t) {
		user.says(t, "^ok .* --label weave=true", `weave check | grep "Podman's networks"`)
		good(t, user.sh("test ! -e $CONFIG/weave-helpers"))
	}
	must(t, root.StartPodman(), user.StartUserEngine("podman"))
	composeAcross(t, root, user, composeLabel, "")
}
