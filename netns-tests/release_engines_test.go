package netnstests

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
)

// proxiedIn is the ID of the container "proxy" in each release's engines.db, which networksOfRelease records.
var proxiedIn = map[string]string{
	secondRelease:   "13d9f13d54c97a29a580ddad793717c31bc1f1582ca86fef0d4a2909cecd84b9",
	thirdRelease:    "738ba35db8f0bea845005df45c905c7e3428769e3d1cf7c2c96a224fd324d890",
	fourthRelease:   "c41229a7d28cb9d9d6fc9f7b6c1a4bdbdc52e8db1733ee54df6ba5249555f63f",
	fifthRelease:    "b037491bb3f155750afff5504aacacc5462e5052018c40876c947b765472c9aa",
	previousRelease: "9cf6dab2ebde14c127d86ea220bde7abd7d48620384249341b000fdc5371a261",
}

// A container that an earlier release has recorded gets its address and its added names back after a reboot. The networks are kept too.
func TestContainersInStateOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, containersIn, allReleases[1:]...) // the first release has no such recording
}

func containersIn(t *testing.T, release string) {
	h, _ := restoredHost(t, release, "engines.db")
	c, err := h.NewContainer()
	must(t, err)
	socket := filepath.Join(h.RunDir, "engine.sock")
	serveOneContainer(t, socket, proxiedIn[release], c.PID)
	good(t, h.Weave("launch", "--resume", "--docker-api=unix://"+socket, "--plugin=false"))
	want := [][2]string{{"ps proxy", "10.32.3.50/12"}, {"dns-lookup proxy", "10.32.3.50"}}
	if sinceFourth(release) { // the recordings before have no added names
		want = append(want, [2]string{"dns-lookup second", "10.32.3.50"}, [2]string{"dns-lookup added", "192.0.2.9"})
	}
	eventually(t, settle, func() error { return keptBy(h, want...) })
	if got := system(t, c.NS, "ip", "address"); !strings.Contains(got, "inet 10.32.3.50/12 ") {
		t.Errorf("the container has\n%s\nwant 10.32.3.50/12", got)
	}
	prints(t, `(?m)^\w{25} +10\.7\.0\.0/24 `, h.Weave, "status", "networks") // a swarm's network is listed by its ID
	prints(t, `(?ms)^front +10\.8\.0\.0/24 .*^shop +10\.9\.0\.0/24 `, h.Weave, "status", "networks")
}

// serveOneContainer stands in for a Docker with one running container, "proxy". That asks nothing of weave, so all that it gets comes from
// the stored state.
func serveOneContainer(t *testing.T, socket, id string, pid int) {
	t.Helper()
	const api = "/v1.41"
	inspected := fmt.Sprintf(`{"Id":%q,"Name":"/proxy","State":{"Status":"running","Running":true,"Pid":%d},
		"Config":{"Hostname":"box"},"HostConfig":{"NetworkMode":"default"}}`, id, pid)
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		api + "/containers/json":            fmt.Sprintf(`[{"Id":%q,"Names":["/proxy"],"State":"running"}]`, id),
		api + "/containers/" + id + "/json": inspected,
		api + "/containers/proxy/json":      inspected,
		api + "/networks":                   "[]",
		api + "/info":                       "{}",
		api + "/version":                    `{"Version":"20.10.0","ApiVersion":"1.41"}`,
	} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(body)) })
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc(api+"/events", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	listener, err := net.Listen("unix", socket)
	must(t, err)
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { must(t, server.Close()) })
}
