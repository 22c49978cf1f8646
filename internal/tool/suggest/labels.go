package suggest

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
)

const projectLabel, serviceLabel = filter.LabelProject, "com.docker.compose.service"

// plain reports whether Compose and a label take a name literally. It has no separator, no wildcard, and no $ to interpolate.
var plain = regexp.MustCompile(`^[\w.-]+$`).MatchString

// Services returns the services of a Compose project among known. If there are none, the error names the other projects.
func Services(project string, known []api.KnownEnd) ([]string, error) {
	all := map[string][]string{}
	for _, k := range known {
		if p := k.Labels[projectLabel]; plain(p) && plain(k.Labels[serviceLabel]) {
			all[p] = append(all[p], k.Labels[serviceLabel])
		}
	}
	if all[project] == nil {
		running := cmp.Or(strings.Join(slices.Sorted(maps.Keys(all)), ", "), "none")
		return nil, fmt.Errorf("no container of the Compose project %q runs in weave's networks; start it, or name another (running: %s)", project, running)
	}
	return all[project], nil
}

// Labels returns, below some comments, a Compose override file in which each service of a project accepts just its flows. The warnings
// name the flows that it leaves out.
func Labels(project string, flows []api.SeenFlow, known []api.KnownEnd, comments []string) (text string, warnings []string, err error) {
	services, err := Services(project, known)
	if err != nil {
		return "", nil, err
	}
	allowed := reach{}
	left := map[string]bool{}
	for _, f := range flows {
		service, ours := strings.CutPrefix(f.To.Service, project+"/")
		if !ours || !inProject(f.To) || !slices.Contains(services, service) {
			continue
		}
		flow := fmt.Sprintf("%s -> %s %s", f.From.Service, f.To.Service, f.Service())
		switch source := labelPeer(f.From, project, services, known); {
		case f.Verdict == api.FlowDenied:
			left[flow+" is left out, because a label or the policy denies it"] = true
		case source == "":
			left[flow+" is left out, because no name stands for just its source; rename that, or write the entry yourself"] = true
		default:
			allowed.add(rule{from: source, to: service, protos: f.Proto}, f)
		}
	}
	warnings = slices.Sorted(maps.Keys(left))
	comments = append(slices.Clip(comments), "weave sees no traffic that leaves by the engine's own interface, so it suggests no weave.allow-out.")
	for _, w := range warnings {
		comments = append(comments, "Warning: "+w)
	}
	file, err := override(services, allowed.rules(nil, nil))
	return commented(comments) + string(file), warnings, err
}

// override returns the file that gives each service its rules.
func override(services []string, rules []rule) ([]byte, error) {
	entries := map[string][]string{}
	for _, r := range rules {
		for service := range strings.SplitSeq(r[to], ",") {
			entries[service] = append(entries[service], strings.TrimSpace(r[from]+" "+r[protos]+" "+r[ports]))
		}
	}
	all := map[string]any{}
	for _, service := range services {
		label := cmp.Or(strings.Join(entries[service], "; "), "none")
		labels := map[string]string{filter.LabelFrom: label}
		if err := filter.CheckLabels(labels); err != nil {
			return nil, fmt.Errorf("no label can describe the traffic to %s, so run this without --labels: %w", service, err)
		}
		all[service] = map[string]any{"labels": labels}
	}
	return yaml.Dump(map[string]any{"services": all}, yaml.WithLineWidth(-1))
}

// inProject reports whether an end's Service is PROJECT/SERVICE of Compose.
func inProject(e api.FlowEnd) bool { return strings.HasPrefix(e.Match, "label "+projectLabel+"=") }

// labelPeer returns what the labels of a project with these services call an end, or "" if they cannot name it.
func labelPeer(e api.FlowEnd, project string, services []string, known []api.KnownEnd) string {
	holder := func(k api.KnownEnd) bool { return k.Address == e.Address.WithZone("") }
	namesake := func(k api.KnownEnd) bool { return k.Kind == api.EndHost && k.Name == e.Name && k.Peer != e.Peer }
	switch p, service, _ := strings.Cut(e.Service, "/"); {
	case e.Kind == api.EndClient && plain(e.Service):
		return "client:" + e.Service
	case e.Kind == api.EndHost && e.Match != "" && plain(e.Name) && !slices.ContainsFunc(known, namesake):
		return "host:" + e.Name
	case e.Kind == api.EndHost, e.Kind == api.EndAddress && !e.Address.Is4In6() && !slices.ContainsFunc(known, holder):
		return e.Address.WithZone("").String()
	case inProject(e) && p == project && plain(service) && filter.CheckLabels(map[string]string{filter.LabelFrom: service + " tcp"}) == nil:
		return service
	case inProject(e) && plain(p) && plain(service):
		return e.Service
	case e.Kind == api.EndContainer && !inProject(e) && e.Match != "" && plain(e.Name) && !slices.Contains(services, e.Name):
		return e.Name
	}
	return ""
}
