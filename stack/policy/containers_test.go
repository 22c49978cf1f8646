package policy

import (
	"net/netip"
	"strings"
	"testing"
)

func podOf(note string) Endpoint {
	web := map[string]string{"app": "shop", "role": "web"}
	return Endpoint{ID: "pod", Names: []string{"web", "logs"}, Labels: web, Addrs: []netip.Addr{netip.MustParseAddr("10.32.0.1")}, Containers: []Container{
		{Names: []string{"web"}, Labels: web, Pod: true}, {Names: []string{"logs"}, Labels: map[string]string{"role": "logs", "note": note}},
	}}
}

func TestContainersTravel(t *testing.T) {
	pod := podOf("\xff").Trimmed("")
	got, err := wireEndpoint(entry{Key: pod.ID, Value: pod}).entry()
	if want := podOf("?"); err != nil || !same(got.Value, want) {
		t.Errorf("got %+v, %v; want %+v", got.Value, err, want)
	}
	if same(pod, podOf("other")) {
		t.Error("a change of a container's label goes unnoticed")
	}
}

// An endpoint that loses its containers must not keep one of several values, which would pass for the only one.
func TestTrimmedContainers(t *testing.T) {
	pod := podOf(strings.Repeat("x", MaxBytes))
	if _, err := wireEndpoint(entry{Key: pod.ID, Value: pod}).entry(); err == nil {
		t.Error("an oversized container is accepted")
	}
	got := pod.Trimmed("")
	if !got.Fits() || len(got.Labels) != 1 || got.Labels["app"] != "shop" || len(pod.Labels) != 2 {
		t.Errorf("got the labels %v of %v, want only app", got.Labels, pod.Labels)
	}
}
