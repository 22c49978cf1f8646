package filter

import (
	"cmp"
	"slices"
	"strings"
)

// HostLabel is the label of a host's own addresses. With the criterion peer, it selects a host without its containers.
const HostLabel = "weave.host"

// serviceLabels lists the labels that name a container's service, the most telling first. A container needs all labels of a row.
var serviceLabels = [][]string{
	{LabelProject, "com.docker.compose.service"},
	{"com.docker.swarm.service.name"},
	{"app.kubernetes.io/name"},
	{"app", "service"},
	{"app"},
	{"service"},
}

// Service returns the name of what the endpoint is a replica of, and the criteria of a group with all replicas. It prefers the label with
// the key given, if any. Both results are "" if only its addresses identify it. The criteria may
// match other services too. Those of a pod match only that pod.
func (e *Endpoint) Service(label string) (name, criteria string) {
	if e.Client != "" {
		return e.Client, "client " + Pattern(e.Client)
	}
	if host := cmp.Or(e.Nickname, e.Peer); e.Host && e.Labels[HostLabel] != "" {
		return host, "peer " + Pattern(host) + " label " + HostLabel
	}
	for _, keys := range append([][]string{{label}}, serviceLabels...) {
		var values, pairs []string
		for _, key := range keys {
			if v := e.Labels[key]; v != "" && ValidLabel(key) {
				values, pairs = append(values, v), append(pairs, key+"="+Pattern(v))
			}
		}
		if len(values) == len(keys) {
			return strings.Join(values, "/"), "label " + strings.Join(pairs, ",")
		}
	}
	if e.Host || len(e.Names) == 0 || e.Names[0] == "" {
		return "", ""
	}
	return cmp.Or(e.Workload, e.Names[0]), "name " + Pattern(e.Names[0])
}

// ServiceLabels returns those of the endpoint's labels that the criteria of any Service(label) may ask for.
func (e *Endpoint) ServiceLabels(label string) map[string]string {
	labels := map[string]string{}
	for _, key := range append(slices.Concat(serviceLabels...), HostLabel, label) {
		if v, there := e.Labels[key]; there {
			labels[key] = v
		}
	}
	return labels
}

// ValidLabel reports whether a policy can name a label's key.
func ValidLabel(key string) bool {
	return key != "" && Pattern(key) == key && !strings.Contains(key, "=")
}

// Pattern returns a value for a criterion that matches text. A policy has no quotes, so ? stands for each byte that cannot be written.
func Pattern(text string) string {
	b := []byte(text)
	for i, c := range b {
		if c <= ' ' || c > '~' || strings.IndexByte(`,#*"';`, c) >= 0 {
			b[i] = '?'
		}
	}
	return string(b)
}

// GroupName returns a valid name for a group that resembles text. It leaves room for a suffix of eight characters.
func GroupName(text string) string {
	name := strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !validName("a" + string(r)) }), "-")
	if name == "" || !letter(name[0]) {
		name = "g" + name
	}
	return name[:min(len(name), maxNameSize-8)]
}

// composeServices returns the services for which Compose made the endpoint's containers. They are not always among its names: a service with
// a network_mode has no alias, nor has a container of `compose run`.
func (e *Endpoint) composeServices() (services []string) {
	add := func(labels map[string]string) {
		const prefix = "com.docker.compose."
		made := labels[prefix+"oneoff"] != "" || labels[prefix+"container-number"] != "" // others inherit the service from their image
		if service := labels[prefix+"service"]; made && service != "" {
			services = append(services, strings.ToLower(service))
		}
	}
	if len(e.Containers) == 0 { // otherwise these labels are a mixture
		add(e.Labels)
	}
	for _, c := range e.Containers {
		add(c.Labels)
	}
	return services
}
