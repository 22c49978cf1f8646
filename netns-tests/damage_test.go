package netnstests

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Each part of a running container's attachment is damaged. It is repaired, or is a problem whose command repairs it.
func TestDockerDamagedAttachments(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	writeOn(t, m, "/run/policy", "group vaults name vault\ndeny * -> vaults\ndefault allow\n")
	good(t, m.Weave("policy", "set", "/run/policy"))
	for _, name := range words("vault guest interface address route") {
		good(t, m.Docker(words("run -d --stop-signal KILL --cap-add NET_ADMIN --name %s --net weave %s", name, lab.ImageName)...))
	}
	vault := addressIn(t, m, "weave", "vault")
	ping := func(from, to string) lab.Result {
		return m.Docker(words("exec guest ping -c1 -W1 -I %s %s", from, to)...)
	}

	t.Run("guard", func(t *testing.T) {
		const forged = "10.47.0.9"
		peer := addressIn(t, m, "weave", "route")
		good(t, ping("ethwe0", peer))
		damageTable(t, m, "weave", "flush table bridge weave", "drop")
		good(t, m.Docker(words("exec guest ip addr add %s/32 dev ethwe0", forged)...))
		bad(t, ping(forged, peer), "")
	})
	t.Run("policy membership", func(t *testing.T) {
		table := good(t, m.Run(words("nft list table bridge weave-policy")...))
		set := regexp.MustCompile(`(?:set|map) (\S+) \{[^}]*elements = \{[^}]*\b` + regexp.QuoteMeta(vault) + `\b`).FindStringSubmatch(table)
		if set == nil {
			t.Fatalf("no set has %s:\n%s", vault, table)
		}
		damageTable(t, m, "weave-policy", "flush set bridge weave-policy "+set[1], vault)
		bad(t, ping("ethwe0", vault), "")
	})
	t.Run("interface, address and route", func(t *testing.T) {
		good(t, m.Docker(words("run -d --stop-signal KILL --name sidecar --net container:route %s", lab.ImageName)...))
		good(t, m.Docker(words("exec interface ip link set ethwe0 down")...))
		good(t, m.Docker(words("exec address ip addr flush dev ethwe0")...))
		good(t, m.Docker(words("exec route ip route del 10.32.0.0/12")...))
		repairs(t, engineHost{Machine: m, engine: "docker"}, "^.* address is cut off.*\n.* interface is cut off.*\n.* route is cut off.*$")
		for _, name := range words("interface address route") {
			good(t, ping("ethwe0", name))
		}
		good(t, m.Docker(words("exec sidecar ping -c1 -W5 guest")...))
	})
	t.Run("name", func(t *testing.T) {
		writeOn(t, m, "/run/compose.yaml", fmt.Sprintf("name: shop\nservices: {db: {image: %s, stop_signal: KILL}}\n"+
			"networks: {default: {driver: weavemesh}}\n", lab.ImageName))
		compose := func(args string) lab.Result {
			return m.RunEnv([]string{"DOCKER_HOST=unix:///run/docker.sock"}, "", words("docker-compose -f /run/compose.yaml %s", args)...)
		}
		good(t, compose("up -d"))
		good(t, m.Docker(words("network connect weave shop-db-1")...)) // Compose has not named it there
		good(t, m.Docker(words("network disconnect shop_default shop-db-1")...))
		good(t, m.Docker(words("network connect shop_default shop-db-1")...))
		names(t, m, "db.shop_default", addressIn(t, m, "shop_default", "shop-db-1"))
		prints(t, "^$", m.Weave, interfaceProblems...)
	})
}

// damageTable runs a command of nft, and waits until a table of the bridge has a text again.
func damageTable(t *testing.T, m *lab.Machine, table, command, text string) {
	t.Helper()
	good(t, m.Run("nft", command))
	eventually(t, soon, func() error {
		if now := m.Run("nft", "list", "table", "bridge", table).Stdout; !strings.Contains(now, text) {
			return fmt.Errorf("after %q the table lacks %q:\n%s", command, text, now)
		}
		return nil
	})
}
