package netlink

import "testing"

func TestDeprecatedCheckIntercept(t *testing.T) {
	newNamespace(t) // skips the test where namespaces are unavailable
	must(t, CheckIntercept())
}
