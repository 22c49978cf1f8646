package cli

import (
	"fmt"
	"os"
	"testing"
)

func TestAbsoluteTarget(t *testing.T) {
	own := fmt.Sprintf("/proc/%d/", os.Getpid())
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for in, want := range map[string]string{
		"c1": "c1", "shop/db": "shop/db", "clitest/doc.go": here + "/clitest/doc.go", "1234": "1234", "/run/netns/c1": "/run/netns/c1", "./c1": here + "/c1",
		"/proc/self/ns/net": own + "ns/net", "/proc/thread-self/ns/net": own + "ns/net",
	} {
		if got, err := absoluteTarget(in); got != want || err != nil {
			t.Errorf("%q: %q, %v", in, got, err)
		}
	}
}
