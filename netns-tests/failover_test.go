package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

const (
	failoverGuide = "../docs/failover.md"
	// postgresFiles is where scripts/test-engines.sh mounts Debian's unpacked packages of PostgreSQL.
	postgresFiles = "/opt/postgres"

	oldPrimary = "shop-db-1"
	newPrimary = "shop-replica-1"
	nameless   = "runs without its name"
)

// The guide's failover works under its policy, through a power cut. After the old primary has returned, no write reaches it.
func TestDockerFailoverPage(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	dir, hosts := postgresHosts(t)
	one := hosts[0]
	two := hosts[1]
	follow := func(section string, commands int) {
		t.Helper()
		if n := followsWithDocker(t, failoverGuide+"#"+section, dir, hosts); n < commands {
			t.Fatalf("%q shows only %d commands", section, n)
		}
	}

	follow("Run a primary and a replica", 6)
	old := addressIn(t, one, "weave", oldPrimary)
	writesArrive(t, two, newPrimary, one, two)
	bad(t, two.Weave("dns-add", newPrimary, "-h", "db"), "--move")
	if r := two.Weave("policy", "test", newPrimary, "shop-app-1@host2", "5432"); r.RC != 2 {
		t.Errorf("want a denial: %v", r)
	}

	must(t, one.Host.Cut(true), one.Crash())
	follow("Fail over", 2)
	writesArrive(t, two, newPrimary, two)

	// host1 boots as with systemd, but its network comes late. Its writer starts with the old primary, and asks for the name at once.
	booted := good(t, two.Run("date", "+%s.%N"))
	must(t, one.Boot())
	good(t, one.Weave("launch", "--resume"))
	must(t, one.StartDocker())
	prints(t, "shop lead nowhere until this host has heard from host2", one.Weave, "status")
	prints(t, "^f$", sql(one, oldPrimary), "select pg_is_in_recovery()")
	findsNoPrimary(t, one)
	if r := one.Weave("trace", "shop-app-1", "db", "5432"); !strings.Contains(r.Stdout, "has not heard from since its start") {
		t.Errorf("trace does not name the wait: %v", r)
	}
	good(t, one.Weave("restart"))
	findsNoPrimary(t, one)
	must(t, one.Host.Cut(false))
	follow("When the old host returns", 1)
	prints(t, "^f$", sql(one, oldPrimary), "select pg_is_in_recovery()") // it would take writes
	writesArrive(t, two, newPrimary, one, two)
	names(t, two, oldPrimary, old)
	good(t, one.Weave("stop")) // Docker's own server knows only the old primary
	findsNoPrimary(t, one)
	good(t, one.Weave("launch", "--resume"))
	if status := good(t, two.Weave("status")); strings.Contains(status, nameless) {
		t.Errorf("the new primary's host reports:\n%s", status)
	}

	// The name stays with a new container, and a policy that knows the database only by that name follows it.
	good(t, two.Policy("group app name app\ngroup db name db\nallow app -> db tcp 5432\ndefault deny\n"))
	good(t, typedOn(two, dir, "docker-compose up -d --force-recreate replica"))
	writesArrive(t, two, newPrimary, one, two)
	prints(t, "^0$", sql(one, oldPrimary), "select count(*) from orders where at > to_timestamp("+booted+")")
	if r := one.Docker("logs", "--since", booted, "shop-app-1"); r.RC != 0 || strings.Contains(r.Stderr, "("+old+")") {
		t.Errorf("the writer has tried the old primary while that was starting: %v", r)
	}

	good(t, typedOn(one, dir, codeBlock(t, failoverGuide, "sh")))
	writesArrive(t, one, oldPrimary, one, two)
	names(t, two, "db", old)
	if status := good(t, one.Weave("status")); strings.Contains(status, nameless) {
		t.Errorf("after the name has moved back:\n%s", status)
	}

	// Without its daemon, host1 would not learn of a move. host2 fails meanwhile, and the remedy in the status ends the wait for it.
	good(t, one.Weave("stop"))
	findsNoPrimary(t, one)
	must(t, two.Host.Cut(true), two.Crash())
	good(t, one.Weave("launch", "--resume"))
	findsNoPrimary(t, one)
	const remedy = "weave dns-add shop-db-1 -h shop-db-1 --move"
	prints(t, remedy, one.Weave, "status")
	good(t, typedOn(one, dir, remedy))
	writesArrive(t, one, oldPrimary, one)
	good(t, one.Weave("restart"))
	writesArrive(t, one, oldPrimary, one)
}

// findsNoPrimary checks that the name db leads nowhere for the guide's app on m.
func findsNoPrimary(t *testing.T, m *lab.Machine) {
	t.Helper()
	bad(t, m.Inside("shop-app-1", "psql", "-h", "db", "-c", "select 1"), "could not translate host name")
}

// sql returns a function that runs a statement in a container of PostgreSQL.
func sql(m *lab.Machine, container string) func(...string) lab.Result {
	return func(statement ...string) lab.Result {
		return m.Inside(container, "psql", "-U", "postgres", "-Atc", statement[0])
	}
}

// writesArrive waits until a server on m has a new row from the guide's app on each of the writers.
func writesArrive(t *testing.T, m *lab.Machine, server string, writers ...*lab.Machine) {
	t.Helper()
	since := succeeds(t, sql(m, server), "select now()")
	var from []string
	for _, w := range writers {
		from = append(from, "'"+addressIn(t, w, "weave", "shop-app-1")+"'")
	}
	const query = "select count(distinct client) from orders where at > '%s' and client in (%s)"
	prints(t, "^"+strconv.Itoa(len(writers))+"$", sql(m, server), fmt.Sprintf(query, since, strings.Join(from, ",")))
}

// postgresEntrypoint does what the guide needs of the usual image's entry point.
const postgresEntrypoint = `#!/bin/sh -e
if [ "$1" = postgres ] && [ ! -d "$PGDATA" ]; then
  echo "$POSTGRES_PASSWORD" | initdb --no-sync --wal-segsize 1 --pwfile /dev/stdin --auth-local trust --auth-host scram-sha-256 -c 'listen_addresses=*'
  echo host all all all scram-sha-256 >>"$PGDATA/pg_hba.conf"
fi
exec "$@"
`

// postgresImage makes image.tar from busybox in the directory root and the files in $0.
const postgresImage = `
export LD_LIBRARY_PATH=$(echo $0/usr/lib/*-linux-gnu)
bin=$(cd $0 && echo usr/lib/postgresql/*/bin)
programs=$(for name in postgres initdb psql pg_ctl pg_basebackup; do echo $bin/$name; done)
cd root
ln -s $(printf '/%s ' $programs) bin
echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>etc/passwd
install -d -o 999 -g 999 var/lib/postgresql var/run/postgresql
install -D -t lib $(cd $0 && ldd $programs | awk '$2 == "=>" { print $3 }' | sort -u)
cp --parents $(ldd /bin/sh | awk '$1 ~ "^/" { print $1 }') .
chmod 755 . entrypoint
tar -cf ../image.tar . -C $0 --exclude bitcode --exclude man $programs ${bin%bin}lib usr/share/postgresql
`

// postgresHosts returns two hosts in one network that have an image of PostgreSQL, and a directory with the guide's file and the weave command.
func postgresHosts(t *testing.T) (dir string, hosts []*lab.Machine) {
	t.Helper()
	needs(t, "dockerd", "docker", "docker-compose", "busybox")
	if _, err := os.Stat(postgresFiles); err != nil {
		skip.Because(t, "PostgreSQL is missing: scripts/test-engines.sh gets it with scripts/postgres.sh")
	}
	dir = t.TempDir()
	hosts = machines(t, 2)
	one := hosts[0]
	busybox, err := lab.Image()
	must(t, err)
	// The replica gets a bind mount, with which it is no single service: host1 knows only that the project is on host2.
	writeOn(t, one, dir+"/compose.yaml", strings.Replace(codeBlock(t, failoverGuide, "yaml"), "[replica:", "[./replica:", 1))
	good(t, one.Run("install", "-d", "-o", "999", "-g", "999", dir+"/replica"))
	writeOn(t, one, dir+"/root/entrypoint", postgresEntrypoint)
	good(t, one.RunEnv(nil, string(busybox), "tar", "-x", "-C", dir+"/root"))
	good(t, one.Run("sh", "-ec", "cd "+dir+postgresImage, postgresFiles))
	must(t, os.Symlink(weaveCommand(t, one)[0], filepath.Join(dir, "weave")))
	for _, m := range hosts {
		must(t, m.StartDocker())
		good(t, m.Docker("import", "-c", `ENTRYPOINT ["/entrypoint"]`, "-c", `CMD ["postgres"]`, "-c", "STOPSIGNAL SIGINT",
			"-c", "ENV PGDATA=/var/lib/postgresql/18/docker", dir+"/image.tar", "postgres:18"))
		byDefault(m.Host)
		launch := "weave launch"
		if m != one {
			launch = good(t, one.Weave("invite"))
		}
		good(t, typedOn(m, dir, launch))
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(typedOn(m, dir, "weave status; docker-compose logs --tail 15"))
			}
		})
	}
	return dir, hosts
}
