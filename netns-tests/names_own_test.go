package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A container's names give its own address: to its neighbours, and to itself.
func TestDockerOwnNames(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	docker := func(t *testing.T, format string, args ...any) string {
		t.Helper()
		return good(t, m.Docker(words(format, args...)...))
	}
	docker(t, "network create -d weavemesh --ipam-driver weavemesh --subnet 10.9.0.0/24 shop")
	good(t, m.Docker(append(words("run -d --name web -h web --restart always --stop-timeout 0 --net shop --ip 10.9.0.9 %s sh -c", lab.ImageName),
		"grep web /etc/hosts | cut -f1; exec sleep 1000")...)) // BusyBox's hostname -i hides the fault

	t.Run("containers come first", func(t *testing.T) {
		gives := func(want string) {
			t.Helper()
			// The name server also answers by itself, as for the host and for clients.
			const ask = `for q in db. tasks.db. db.weave.local. db.shop.; do echo $(nslookup -type=a $q | sed -n 's/^Address: //p'),; done | sort -u`
			prints(t, "^"+want+",$", m.Docker, "exec", "web", "sh", "-c", ask)
			prints(t, "^"+want+"$", m.Docker, "exec", "direct", "sh", "-c", `nslookup -type=a db.weave.local. 169.254.64.53 | sed -n 's/^Address: //p'`)
		}
		docker(t, "run -d --name direct --stop-timeout 0 --net shop -l weave.dns=false %s", lab.ImageName)
		docker(t, "run -d --name shop-db-1 --net shop --network-alias db --ip 10.9.0.77 -l weave.single=true %s", lab.ImageName)
		good(t, m.Weave("dns-add", "192.0.2.1", "-h", "db.weave.local"))
		good(t, m.Weave("expose", "--network", "shop", "-h", "db.weave.local"))
		gives("10.9.0.77")
		names(t, m, "db.shop", "10.9.0.77")
		docker(t, "kill shop-db-1")
		gives("")
		good(t, m.Weave("hide", "--network", "shop"))
		docker(t, "rm shop-db-1")
		gives("192.0.2.1")
	})

	t.Run("hosts file", func(t *testing.T) {
		prints(t, `^10\.9\.0\.9$`, m.Docker, "logs", "web")
		was := docker(t, "exec web cat /etc/hosts")
		docker(t, "network connect weave web")
		if now := docker(t, "exec web cat /etc/hosts"); strings.Contains(now, "::ffff:") || now == was {
			t.Errorf("after a connect:\n%s", now)
		}
		docker(t, "network disconnect weave web")
		if now := docker(t, "exec web cat /etc/hosts"); now != was {
			t.Errorf("after a disconnect:\n%s\nwant:\n%s", now, was)
		}

		const users = "::ffff:10.9.0.88\tmine"
		good(t, m.RunEnv(nil, users, "tee", "/run/hosts"))
		docker(t, "run --rm -h mine --net shop --ip 10.9.0.88 -v /run/hosts:/etc/hosts %s true", lab.ImageName)
		prints(t, "^"+users+"$", m.Run, "cat", "/run/hosts")

		must(t, m.StopDocker(), m.StartDocker()) // it starts web before it answers requests
		prints(t, `^10\.9\.0\.9\n10\.9\.0\.9$`, m.Docker, "logs", "web")

		docker(t, "exec web cp /etc/hosts /right")
		good(t, m.Docker("exec", "web", "sh", "-c", "sed 's/^10/::ffff:10/' /right >/etc/hosts")) // as Docker 28 writes it
		good(t, m.Weave("restart"))
		succeeds(t, m.Docker, "exec", "web", "cmp", "/right", "/etc/hosts")
	})
}
