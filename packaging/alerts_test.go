package packaging

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
)

// alertCases holds, for each alert, the samples of a host on which it must fire and of one on which it must not. They are in promtool's
// notation, one a minute.
var alertCases = map[string][]struct{ series, bad, harmless string }{
	"WeaveDown": {{`up`, "0x20", "1 1 0 0 0 1x15"}},
	"WeaveIsolated": {
		{`weave_peers`, "1x20", "1x20"},
		{`weave_failing_connections`, "2x20", "0x20"},
	},
	"WeaveNoPath":           {{`weave_paths{kind="none"}`, "1x20", "0x7 1x2 0x10"}},
	"WeaveDiskFault":        {{`weave_disk_fault`, "1x20", "0x7 1x2 0x10"}},
	"WeaveAddressUsedTwice": {{`weave_ipam_duplicates`, "1x20", "0x20"}},
	"WeaveAddressRequestsWait": {
		{`weave_ipam_pending_allocates`, "0x20", "0x10 3x7 0"},
		{`weave_ipam_pending_claims`, "1x20", "0x20"},
	},
	"WeaveServiceDown": {
		{`weave_service_target_up{service="80",target="a"}`, "0x20", "0x20"},
		{`weave_service_target_up{service="80",target="b"}`, "0x20", "1x20"},
	},
	"WeaveConnectionFails": {
		{`weave_peers`, "3x20", "3x20"},
		{`weave_failing_connections`, "1x20", "0x10 1x9 0"},
	},
	"WeaveConnectionsFlap": {
		{`weave_peers`, "3x40", "300x40"},
		{`weave_connection_terminations_total`, "0+2x40", "0+2x40"},
	},
	"WeaveSlowPath": {
		{`weave_paths{kind="tcp"}`, "1x40", "0x40"},
		{`weave_paths{kind="direct"}`, "0x40", "2x40"},
	},
	"WeavePacketLoss":               {{`weave_path_loss_ratio{path="worst"}`, "0.1x20", "0.01x15 0.5 0.01x3"}},
	"WeaveAddressesUnreachable":     {{`weave_ipam_unreachable_percentage`, "75x70", "33x70"}},
	"WeaveAddressRangeDisagreement": {{`weave_ipam_disagreements`, "1x20", "0x20"}},
	"WeaveEngineDown": {
		{`weave_engine_up{engine="podman"}`, "0x20", "0x20"},
		{`weave_problems{kind="engine"}`, "1x20", "0x12 1x7 0"},
	},
	"WeaveRestarts": {
		{`process_start_time_seconds`, "0+60x20", "0x10 600x9"},
		{`weave_build_info`, "1x20", "1x20"},
	},
	"WeaveForgedAddresses": {{`weave_spoofed_total`, "0+1x30", "0x15 9x14"}},
	"WeaveLastingDenial":   {{`weave_problems{kind="denial"}`, "1x20", "0x7 1x3 0x9"}},
}

// excused lists the alerts that must not fire on an ephemeral host with the bad samples, with its samples of weave_ephemeral.
var excused = map[string]string{"WeaveDown": "1 stale", "WeaveRestarts": "1x20"}

func TestAlerts(t *testing.T) {
	area.In(t, area.Long)
	path, err := filepath.Abs("monitoring/prometheus-alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert               string
				Labels, Annotations map[string]string
			}
		}
	}
	if text, err := os.ReadFile(path); err != nil || yaml.Unmarshal(text, &file) != nil || len(file.Groups) != 1 {
		t.Fatalf("%s is not one group of rules: %v", path, err)
	}
	rules := file.Groups[0].Rules
	if len(rules) != len(alertCases) {
		t.Errorf("there are %d alerts and %d cases", len(rules), len(alertCases))
	}
	type object = map[string]any
	var tests []object
	for _, r := range rules {
		if s := r.Labels["severity"]; s != "warning" && s != "critical" || r.Annotations["summary"] == "" || r.Annotations["remedy"] == "" {
			t.Errorf("%s lacks a severity, a summary or a remedy", r.Alert)
		}
		var input []object
		if values := excused[r.Alert]; values != "" {
			input = append(input,
				object{"series": `weave_ephemeral{job="weave",instance="ephemeral"}`, "values": values},
				object{"series": `weave_ephemeral{job="weave",instance="bad"}`, "values": "0x20"})
		}
		for _, c := range alertCases[r.Alert] {
			name, labels, _ := strings.Cut(strings.TrimSuffix(c.series, "}"), "{")
			hosts := map[string]string{"bad": c.bad, "harmless": c.harmless}
			if excused[r.Alert] != "" {
				hosts["ephemeral"] = c.bad
			}
			for host, values := range hosts {
				input = append(input, object{"series": name + `{job="weave",instance="` + host + `",` + labels + "}", "values": values})
			}
		}
		tests = append(tests, object{"name": r.Alert, "interval": "1m", "input_series": input, "promql_expr_test": []object{{
			"expr":        `count by (instance) (max_over_time(ALERTS{alertname="` + r.Alert + `",alertstate="firing"}[2h]))`,
			"eval_time":   "90m",
			"exp_samples": []object{{"labels": `{instance="bad"}`, "value": 1}},
		}}})
	}
	if _, err := exec.LookPath("promtool"); err != nil {
		if os.Getenv("CI") == "true" && os.Geteuid() == 0 {
			t.Fatal(err)
		}
		skip.Because(t, "promtool is missing: make test installs it when it is root")
	}
	text, _ := json.Marshal(object{"rule_files": []string{path}, "evaluation_interval": "1m", "tests": tests}) // JSON is YAML
	cases := filepath.Join(t.TempDir(), "cases.yml")
	if err := os.WriteFile(cases, text, 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, nil, "promtool", "check", "rules", path)
	run(t, nil, "promtool", "test", "rules", cases)
}
