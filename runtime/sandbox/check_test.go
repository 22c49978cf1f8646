package sandbox

import (
	"errors"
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
		{unix.EACCES, map[string]string{appArmorSwitch: "1\n"}, `profile weave-local "/home/o'\''x y/weave" flags=(unconfined) { userns, }`},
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
