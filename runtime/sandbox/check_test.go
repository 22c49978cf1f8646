package sandbox

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

// netns-tests provokes the causes that a test machine can show. These are all of them, by the settings that such machines have.
func TestExplainNamespaces(t *testing.T) {
	const seccomp = "Name:\tweave\nSeccomp:\t2\n"
	for _, c := range []struct {
		err      error
		settings map[string]string
		want     string
	}{
		{unix.ENOSPC, map[string]string{"sys/user/max_user_namespaces": "0\n"}, "sysctl -w user.max_user_namespaces=15000"},
		{unix.ENOSPC, map[string]string{"sys/user/max_net_namespaces": "0\n"}, "sysctl -w user.max_net_namespaces=15000"},
		{unix.ENOSPC, map[string]string{"sys/user/max_user_namespaces": "10\n"}, "has reached a limit"},
		{unix.EPERM, map[string]string{"sys/kernel/unprivileged_userns_clone": "0\n"}, "sysctl -w kernel.unprivileged_userns_clone=1"},
		{unix.EACCES, map[string]string{appArmorSwitch: "1\n"}, ` "/home/o'\''x y/weave" flags=(unconfined) { userns, }`},
		{unix.EPERM, map[string]string{appArmorSwitch: "1\n"}, "sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"},
		{unix.EPERM, map[string]string{appArmorSwitch: "1\n", "self/status": seccomp}, "seccomp=unconfined"},
		{unix.EACCES, map[string]string{appArmorSwitch: "1\n", "self/attr/current": "docker-default (enforce)\n"}, "apparmor=unconfined"},
		{unix.EPERM, map[string]string{appArmorSwitch: "0\n"}, "a chroot or a security module"},
		{unix.EINVAL, nil, "CONFIG_USER_NS"},
		{unix.ENOMEM, map[string]string{appArmorSwitch: "1\n"}, "cannot allocate memory"},
	} {
		proc := fstest.MapFS{}
		for name, text := range c.settings {
			proc[name] = &fstest.MapFile{Data: []byte(text)}
		}
		err := explainNamespaces(c.err, proc, "/home/o'x y/weave")
		if !strings.Contains(err.Error(), c.want) || errors.Is(err, errAppArmor) != strings.Contains(err.Error(), "apparmor_parser") {
			t.Errorf("%v with %q: got %q, want %q", c.err, c.settings, err, c.want)
		}
	}
}

// The remedy for one user's copy replaces neither the file nor the profile of another's.
func TestAppArmorRemediesCoexist(t *testing.T) {
	proc := fstest.MapFS{appArmorSwitch: {Data: []byte("1\n")}}
	remedy := regexp.MustCompile(`profile (weave-[\w-]+) .* >/etc/apparmor.d/(\S+) && apparmor_parser -r /etc/apparmor.d/(\S+)\n`)
	names := map[string]bool{}
	programs := []string{"/home/anna/weave", "/home/ben/weave", "/home/anna/bin/weave", "/home/anna-bin/weave"}
	for _, program := range append(programs, programs...) {
		text := explainNamespaces(unix.EACCES, proc, program).Error()
		m := remedy.FindStringSubmatch(text)
		if m == nil || m[2] != m[1] || m[3] != m[1] {
			t.Fatalf("want one name for the profile and its file:\n%s", text)
		}
		names[m[1]] = true
	}
	if len(names) != len(programs) {
		t.Errorf("got the profiles %v, want one for each of %q", names, programs)
	}
}
