package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The Compose file that uses the proxy and labels works on two hosts as the page shows.
func TestDockerComposePage(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	const page = "../docs/docker-proxy.md#Compose with labels"
	dir, hosts := composers(t, page)
	if n := followsWithDocker(t, page, dir, hosts); n < 5 {
		t.Errorf("%s shows only %d commands", page, n)
	}
	if got := strings.Fields(good(t, hosts[0].Weave("dns-lookup", "web"))); len(got) != 2 {
		t.Errorf("two containers of one service have the addresses %q", got)
	}
	db := good(t, hosts[0].Docker("ps", "--format", "{{.Names}}"))
	names(t, hosts[1], db, good(t, hosts[0].Weave("dns-lookup", "db")))
}

// The Compose file that uses weave's driver needs no proxy: its network spans both hosts.
func TestDockerNetworksPage(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	const page = "../docs/docker.md#Compose"
	dir, hosts := composers(t, page)
	if n := followsWithDocker(t, page, dir, hosts); n < 2 {
		t.Errorf("%s shows only %d commands", page, n)
	}
	if got := good(t, hosts[1].Docker("ps", "-a", "--format", "{{.Names}}")); strings.Contains(got, "db") {
		t.Errorf("host2 has started a database of its own: %s", got)
	}
}

// composers returns two hosts with Docker, and a directory with the page's Compose file and the weave command.
func composers(t *testing.T, page string) (dir string, hosts []*lab.Machine) {
	t.Helper()
	dir = t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(codeBlock(t, page, "yaml")), 0o644))
	hosts = dockers(t, 2, "--ip-masq") // with a bridge, as compose makes a network
	must(t, os.Symlink(weaveCommand(t, hosts[0])[0], filepath.Join(dir, "weave")))
	for _, m := range hosts {
		must(t, m.Import("docker", "busybox"))
	}
	return dir, hosts
}

// followsWithDocker runs a page's commands on machines with Docker, in a directory that holds the weave command.
func followsWithDocker(t *testing.T, page, dir string, hosts []*lab.Machine) int {
	t.Helper()
	environment := map[int]string{}
	all := commandsOf(t, page)
	var invitation pageInvitation
	for _, c := range all {
		c = invitation.adapt(c)
		if strings.HasPrefix(c.command, "eval ") {
			environment[c.host] = c.command + "\n"
			continue
		}
		line := strings.Replace(addressed(c.command), "docker compose", "docker-compose", 1) // every release of Compose has this command
		eventually(t, settle, func() error {
			r := typedOn(hosts[c.host], dir, environment[c.host]+line)
			if r.RC != 0 || r.Err != nil || c.prints != "" && r.Stdout != c.prints {
				return fmt.Errorf("%s:%d: %v\nwant %q", page, c.line, r, c.prints)
			}
			invitation.note(r)
			return nil
		})
	}
	return len(all)
}

// typedOn runs shell commands on a machine, in a directory that holds the weave command.
func typedOn(m *lab.Machine, dir, lines string) lab.Result {
	return m.Run("sh", "-c", "cd "+dir+"; PATH=$PWD:$PATH\n"+lines)
}
