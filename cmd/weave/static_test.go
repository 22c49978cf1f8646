package main

import (
	"errors"
	"net"
	"os/user"
	"testing"
)

// Users, groups and hosts are found however the program is linked. With cgo, this tests static.c.
func TestLookups(t *testing.T) {
	if u, err := user.LookupId("0"); err != nil || u.Username != "root" {
		t.Errorf("user 0 is %v, %v; want root", u, err)
	}
	if u, err := user.Lookup("root"); err != nil || u.Uid != "0" {
		t.Errorf("user root is %v, %v; want 0", u, err)
	}
	if g, err := user.LookupGroupId("0"); err != nil || g.Name != "root" {
		t.Errorf("group 0 is %v, %v; want root", g, err)
	}
	if g, err := user.LookupGroup("root"); err != nil || g.Gid != "0" {
		t.Errorf("group root is %v, %v; want 0", g, err)
	}
	if u, err := user.LookupId("2000000011"); !errors.Is(err, user.UnknownUserIdError(2000000011)) {
		t.Errorf("an unknown user is %v, %v", u, err)
	}
	if _, err := net.LookupHost("localhost"); err != nil {
		t.Error(err)
	}
}
