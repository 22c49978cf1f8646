package policy

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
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

func TestProfilesTravel(t *testing.T) {
	pod := podOf("")
	pod.Profile = Profile{State: "healthy", Image: strings.Repeat("ä", maxImage), Ports: make([]string, 2*MaxPorts), Started: time.Unix(1e9, 5)}
	pod.Containers[1].Profile = Profile{ID: "logs", State: "starting", Ports: []string{"514/udp"}}
	if _, err := wireEndpoint(entry{Key: pod.ID, Value: pod}).entry(); err == nil {
		t.Error("an oversized profile is accepted")
	}
	pod = pod.Trimmed("")
	got, err := wireEndpoint(entry{Key: pod.ID, Value: pod}).entry()
	if err != nil || !same(got.Value, pod) || got.Value.Profile.Started.Unix() != 1e9 || got.Value.Containers[1].Profile.ID != "logs" {
		t.Errorf("got %+v, %v; want %+v", got.Value, err, pod)
	}
	got.Value.Containers[1].Profile.State = "healthy"
	if same(got.Value, pod) {
		t.Error("a change of a member's state goes unnoticed")
	}
}

// What is being admitted keeps an endpoint's profiles, and makes it new only if it says so.
func TestWithKeepsProfiles(t *testing.T) {
	pod := podOf("")
	pod.Profile = Profile{State: "healthy", Image: "nginx"}
	pod.Containers[1].Profile = Profile{ID: "logs", State: "starting"}
	if got := pod.With(podOf("")); !got.Profile.equal(pod.Profile) || !slices.EqualFunc(got.Containers, pod.Containers, Container.equal) {
		t.Errorf("got %+v, want the profiles of %+v", got, pod)
	}
	if got := pod.With(Endpoint{Profile: Profile{State: StateNew}}).Profile; got.State != StateNew || got.Image != "nginx" {
		t.Errorf("got %+v, want a new nginx", got)
	}
}
