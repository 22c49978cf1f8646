package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const singleCompose = `
x-service: &service {image: ` + lab.ImageName + `, stop_signal: SIGKILL}
services:
  db: {<<: *service, labels: {weave.single: "true"}}
  api: {<<: *service, depends_on: [db], volumes: ["files:/files"]}
volumes: {files: {}}
networks: {default: {driver: weavemesh, ipam: {driver: weavemesh}}}
`

// A service with the label weave.single stays with its first host, and so does one with a named volume, unless its label says otherwise.
func TestDockerSingle(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	file := filepath.Join(t.TempDir(), "compose.yaml")
	must(t, os.WriteFile(file, []byte(singleCompose), 0o644))
	compose := func(m *lab.Machine, line string) lab.Result {
		return m.Run(words("docker-compose -p shop -f %s %s", file, line)...)
	}
	hosts := dockers(t, 2, "--ip-masq")
	one, two := hosts[0], hosts[1]
	const db, refusal = "shop-db-1", "shop/db belongs to"
	finds := func(m *lab.Machine, want string) {
		t.Helper()
		for _, name := range []string{"db", "db.shop_default"} {
			prints(t, "^"+want+"$", m.Docker, "exec", "shop-api-1", "sh", "-c", "nslookup -type=a "+name+". | sed -n 's/^Address: //p'")
		}
	}

	good(t, compose(one, "up -d --no-deps api"))
	succeeds(t, two.Docker, "network", "inspect", "shop_default")
	refused := compose(two, "up -d --no-deps api")
	bad(t, refused, "--no-deps")
	bad(t, refused, "weave.single=false")
	prints(t, "shop/api belongs to", two.Weave, "status")
	replicated := strings.Replace(singleCompose, "depends_on:", `labels: {weave.single: "false"}, depends_on:`, 1)
	must(t, os.WriteFile(file, []byte(replicated), 0o644))
	good(t, compose(two, "up -d --no-deps api"))
	prints(t, `^\S+\n\S+$`, one.Weave, "dns-lookup", "api.shop_default")

	// Both start it in a partition. Docker's DNS must not lead to the loser, even when the winner is gone.
	must(t, two.Host.Cut(true))
	good(t, compose(two, "up -d db"))
	good(t, compose(one, "up -d db"))
	must(t, two.Host.Cut(false))
	prints(t, refusal, one.Weave, "status")
	finds(one, addressIn(t, two, "shop_default", db))
	good(t, two.Docker("rm", "-f", db))
	prints(t, "restart this container", one.Weave, "status")
	finds(one, "")
	good(t, one.Docker("restart", db))
	finds(two, addressIn(t, one, "shop_default", db))

	bad(t, compose(two, "up -d api"), "--no-deps")
	prints(t, refusal, two.Weave, "status")

	// The claim outlasts its container's replacement, its daemon, its addresses, and the other host's daemon.
	good(t, compose(one, "up --no-start --force-recreate db"))
	bad(t, two.Docker("start", db), refusal)
	prints(t, "^1$", two.Docker, "inspect", "-f", "{{len .NetworkSettings.Networks}}", db)
	name := strings.TrimSpace(one.Weave("report", "-f", "{{.Router.Name}}").Stdout)
	good(t, one.Weave("stop"))
	succeeds(t, two.Weave, "rmpeer", name)
	good(t, two.Weave("stop"))
	good(t, two.Weave("launch", "--resume"))
	bad(t, two.Docker("start", db), "weave remove")
	good(t, one.Docker("rm", db))
	good(t, one.Weave("launch", "--resume"))
	succeeds(t, two.Docker, "start", db)
	finds(one, addressIn(t, two, "shop_default", db))
}

// Without root and without Podman's service, the driver and the hook refuse a copy until the first container is removed.
func TestPodmanSingle(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	hosts := podmanShells(t, 2, true)
	one, two := hosts[0], hosts[1]
	good(t, one.sh("weave launch --runtime=podman"))
	good(t, two.sh("weave launch --runtime=podman "+one.Host.IP))
	const run = "podman run -d --replace --name db --label weave.single=true "
	good(t, one.sh(run+"--network weave nginx && podman stop -t 0 db"))
	bad(t, two.sh(run+"--network weave nginx"), "db belongs to")
	bad(t, two.sh(run+"--network none --label weave=true nginx"), "db belongs to")
	good(t, one.sh("podman rm db"))
	eventually(t, settle, func() error {
		if status := good(t, two.sh("weave status")); strings.Contains(status, "db belongs to") {
			return errors.New(status)
		}
		return nil
	})
	good(t, two.sh("podman start db && weave dns-lookup db | grep ."))
}

// Docker reveals the container of `network connect` too late for a refusal, and before version 28 every container. The copy then keeps
// its network, runs without names, and is reported.
func TestDockerSingleSeenLate(t *testing.T) {
	area.In(t, area.Docker, area.Older)
	t.Parallel()
	hosts := dockers(t, 2)
	one := hosts[0]
	two := hosts[1]
	good(t, one.Docker(words("network create -d weavemesh shop")...))
	succeeds(t, two.Docker, "network", "inspect", "shop")
	good(t, two.Docker(words("run -d --name db --net shop --label weave.single=true %s", lab.ImageName)...))
	good(t, one.Docker(words("run -d --name api --net shop %s", lab.ImageName)...))
	findsByName(t, one, "api", "db")
	good(t, one.Docker(words("network create local")...))
	good(t, one.Docker(words("run -d --name db --net local %s", lab.ImageName)...))
	good(t, one.Docker(words("network connect shop db")...))
	prints(t, "db here is a copy", one.Weave, "status")
	prints(t, "the copy db runs on", two.Weave, "status")
	prints(t, "^"+addressIn(t, two, "shop", "db")+"$", one.Docker, "exec", "api", "sh", "-c", "nslookup -type=a db. | sed -n 's/^Address: //p'")
	findsByName(t, one, "api", addressIn(t, one, "shop", "db"))
}

// A single container that leaves a network frees its names there. A name that was moved to it does not fall back to the earlier holder.
func TestDockerSingleDisconnected(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	docker := func(format string, args ...any) {
		t.Helper()
		good(t, m.Docker(words(format, args...)...))
	}
	finds := func(name, want string) error {
		r := m.Docker("exec", "client", "sh", "-c", "nslookup -type=a "+name+". | sed -n 's/^Address: //p'")
		if r.RC != 0 || strings.TrimSpace(r.Stdout) != want {
			return fmt.Errorf("%s should lead to %q: %v", name, want, r)
		}
		return nil
	}
	for _, network := range []string{"shop", "proxy"} {
		docker("network create -d weavemesh %s", network)
	}
	for _, options := range []string{
		"--net shop --name client", "--net shop --name db -l weave.single=true", "--net shop --name replica",
		"--net proxy --name store -l weave.single=true", "--net shop --name other --network-alias store",
	} {
		docker("run -d %s %s sleep 1000", options, lab.ImageName)
	}
	succeeds(t, m.Weave, "dns-add", "replica", "-h", "db", "--move")
	docker("network connect proxy replica")
	docker("network connect shop store")
	store := addressIn(t, m, "shop", "store")
	eventually(t, settle, func() error { return finds("store", store) })
	docker("network disconnect shop replica")
	docker("network disconnect shop store")
	other := addressIn(t, m, "shop", "other")
	must(t, finds("db", ""), finds("db.shop", ""))
	eventually(t, settle+30*time.Second, func() error {
		if status := good(t, m.Weave("status")); strings.Contains(status, "other runs without") {
			return fmt.Errorf("store keeps its name:\n%s", status)
		}
		return nil
	})
	must(t, finds("store", other), finds("db", ""), finds("db.shop", ""))
}
