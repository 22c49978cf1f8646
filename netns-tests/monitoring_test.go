package netnstests

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

const prometheusAddr = "127.0.0.1:9090"

// A prometheus is a real server in a host's namespace, with weave's alerts.
type prometheus struct{ client *http.Client }

// startPrometheus starts a server that scrapes targets, if the program is installed. The server takes five seconds to begin.
func startPrometheus(t *testing.T, h *lab.Host, targets ...string) prometheus {
	t.Helper()
	dir := t.TempDir()
	rules, err := filepath.Abs("../packaging/monitoring/prometheus-alerts.yml")
	must(t, err, os.WriteFile(filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil, `
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: weave, static_configs: [{targets: ["%s"]}]}]
`, rules, strings.Join(targets, `", "`)), 0o600))
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+prometheusAddr, "--log.level=error")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	if !errors.Is(cmd.Err, exec.ErrNotFound) {
		must(t, h.Start(cmd))
		t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	}
	return prometheus{httpIn(h.NS)}
}

// get decodes the data of an answer of Prometheus's API.
func (p prometheus) get(path string, data any) error {
	resp, err := p.client.Get("http://" + prometheusAddr + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Error != "" {
		return fmt.Errorf("%s: %s, %v", path, answer.Error, err)
	}
	return nil
}

// finds returns an error unless a query has a result, and each of its series has the labels.
func (p prometheus) finds(query string, labels ...string) error {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	if err := p.get("query?query="+url.QueryEscape(query), &data); err != nil {
		return err
	}
	if len(data.Result) == 0 {
		return fmt.Errorf("%s finds nothing", query)
	}
	for _, series := range data.Result {
		if i := slices.IndexFunc(labels, func(l string) bool { return series.Metric[l] == "" }); i >= 0 {
			return fmt.Errorf("%s finds %v, without the label %s", query, series.Metric, labels[i])
		}
	}
	return nil
}

var (
	selectorPattern = regexp.MustCompile(`\b(weave_\w+|process_\w+|up\b)(\{[^}]*\})?`)
	legendPattern   = regexp.MustCompile(`\{\{(\w+)\}\}`)
)

// checkFiles runs every query of the dashboard and of the alerts. It expects the network of TestAllHosts, in which h has sent 20 MB.
func (p prometheus) checkFiles(t *testing.T, h *lab.Host) {
	needs(t, "prometheus")
	good(t, h.Policy("deny * -> * tcp 23\ndefault allow\n"))
	run(t, h, "expose", "10.2.1.9/24")
	run(t, h, "service", "import", "metrics", "127.0.0.1:6782")
	finds := func(query string, labels ...string) {
		t.Helper()
		eventually(t, settle, func() error { return p.finds(query, labels...) })
	}
	selects := func(query string) {
		t.Helper()
		selectors := selectorPattern.FindAllString(query, -1)
		if len(selectors) == 0 {
			t.Errorf("%s selects no metric of weave", query)
		}
		for _, selector := range selectors {
			finds(selector)
		}
	}
	for _, fact := range []string{
		`count(weave_peers == 3) == 2`, `sum(weave_containers) == 2`, `sum(weave_paths{kind=~"kernel|direct"}) == 4`, `sum(weave_failing_connections) == 0`,
		`0 < weave_path_rtt_seconds{path="worst"} < 1`, `weave_build_info{nickname="host2",rootless="false"}`,
		`20e6 < weave_traffic_bytes_total{direction="sent"} < 30e6`, `20e6 < weave_traffic_bytes_total{direction="received"} < 30e6`,
	} {
		finds(fact)
	}

	var dashboard struct {
		Templating struct {
			List []struct{ Name, Query, AllValue string }
		}
		Panels []struct {
			Type, Title string
			Datasource  struct{ UID string }
			Targets     []struct{ Expr, LegendFormat string }
		}
	}
	text, err := os.ReadFile("../packaging/monitoring/grafana-dashboard.json")
	must(t, err, json.Unmarshal(text, &dashboard))
	source, host := dashboard.Templating.List[0], dashboard.Templating.List[1]
	values := regexp.MustCompile(`^label_values\((\w+), (\w+)\)$`).FindStringSubmatch(host.Query)
	finds(values[1], values[2])
	variables := strings.NewReplacer("$"+host.Name, host.AllValue, "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" && (len(panel.Targets) == 0 || panel.Datasource.UID != "${"+source.Name+"}") {
			t.Errorf("the panel %q has no query, or a fixed data source", panel.Title)
		}
		for _, target := range panel.Targets {
			query := variables.Replace(target.Expr)
			selects(query)
			var labels []string
			for _, m := range legendPattern.FindAllStringSubmatch(target.LegendFormat, -1) {
				labels = append(labels, m[1])
			}
			finds(strings.TrimSuffix(query, " > 0"), labels...) // a panel may hide idle series
		}
	}

	var loaded struct {
		Groups []struct {
			Rules []struct{ Name, Query, Health, State string }
		}
	}
	eventually(t, settle, func() error {
		if err := p.get("rules", &loaded); err != nil {
			return err
		}
		for _, r := range loaded.Groups[0].Rules {
			if r.Health != "ok" || (r.State != "inactive") != (r.Name == "WeaveEngineDown") {
				return fmt.Errorf("the alert %s has the health %s and is %s", r.Name, r.Health, r.State)
			}
		}
		return nil
	})
	for _, r := range loaded.Groups[0].Rules {
		selects(r.Query)
	}
}
