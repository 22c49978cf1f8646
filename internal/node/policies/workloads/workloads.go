package workloads

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/kubernetes"
)

// Owner identifies a workload.
type Owner struct {
	Kind string
	Key  kubernetes.Key
}

var (
	// scheduled matches the name of a CronJob's Job, which ends in the minutes since 1970. A date such as 20240131 is less.
	scheduled = regexp.MustCompile(`^(.+)-(2[5-9]|[3-9]\d)\d{6}$`)
	// passing matches the keys of the labels that change from one pod or release of a workload to the next.
	passing = regexp.MustCompile(`(^|[/.-])(hash|uid|index|generation|revision|version|chart|pod-name)$`)
)

// ownerOf returns the workload of a pod.
func ownerOf(p *kubernetes.Pod) Owner {
	o := Owner{"Pod", p.Key()}
	for _, ref := range p.OwnerReferences {
		if ref.Controller && ref.Kind != "Node" { // a node owns its static pods
			o.Kind, o.Key.Name = ref.Kind, ref.Name
		}
	}
	if name, is := strings.CutSuffix(o.Key.Name, "-"+p.Labels["pod-template-hash"]); is && o.Kind == "ReplicaSet" {
		o.Kind, o.Key.Name = "Deployment", name
	}
	if m := scheduled.FindStringSubmatch(o.Key.Name); m != nil && o.Kind == "Job" {
		o.Kind, o.Key.Name = "CronJob", m[1]
	}
	return o
}

// WorkloadOf returns the workload of a pod as NAMESPACE/NAME, or "" if the pod is unknown.
func (v *Inventory) WorkloadOf(k kubernetes.Key) string {
	if p := v.pods[k]; p != nil {
		return p.owner.Key.String()
	}
	return ""
}

type workload struct {
	api.Workload
	pods     []*pod // those that exist or, if there are none, the deleted ones
	selector kubernetes.Selector
}

// Workloads returns the workloads of all pods, in order. declared holds the selectors of controllers, which no rollout can change. Any
// other workload is selected by the lasting labels of its pods.
func (known Pods) Workloads(declared map[Owner]kubernetes.Selector) (list []api.Workload) {
	pods := map[Owner][]*pod{}
	for _, k := range slices.SortedFunc(maps.Keys(known), kubernetes.Key.Compare) {
		p := known[k]
		pods[p.owner] = append(pods[p.owner], p)
	}
	var all []*workload
	for _, o := range slices.SortedFunc(maps.Keys(pods), func(a, b Owner) int { return cmp.Or(a.Key.Compare(b.Key), cmp.Compare(a.Kind, b.Kind)) }) {
		w := &workload{Namespace: o.Key.Namespace, Name: o.Key.Name, Kind: o.Kind, selector: declared[o]}
		for _, p := range pods[o] {
			if w.Pods = append(w.Pods, p.key.Name); !p.deleted {
				w.pods = append(w.pods, p)
			}
		}
		if w.pods == nil {
			w.pods = pods[o]
		}
		if w.selector.Empty() {
			w.selector.MatchLabels = w.lastingLabels()
		}
		all = append(all, w)
	}
	for _, w := range all {
		if !w.selector.Empty() {
			w.selectAmong(all)
		}
		list = append(list, w.Workload)
	}
	return list
}

// lastingLabels returns the labels that all of the workload's pods have, and that later ones should have too.
func (w *workload) lastingLabels() map[string]string {
	labels := maps.Clone(w.pods[0].labels)
	maps.DeleteFunc(labels, func(key, value string) bool {
		return passing.MatchString(key) || w.Kind == "CronJob" && strings.HasSuffix(key, "job-name") || w.hasPod(without(key, value))
	})
	return labels
}

// selectAmong sets Selector and Alike. It excludes the pods of another workload by a label of that one's selector, which lasts too.
func (w *workload) selectAmong(all []*workload) {
	s := w.selector
	for _, other := range all {
		if other == w || other.Namespace != w.Namespace || !other.hasPod(s) {
			continue
		}
		theirs := other.selector.MatchLabels
		keys := slices.DeleteFunc(slices.Sorted(maps.Keys(theirs)), func(key string) bool {
			return w.hasPod(kubernetes.Selector{MatchLabels: map[string]string{key: theirs[key]}})
		})
		if len(keys) > 0 {
			s.MatchExpressions = slices.Concat(s.MatchExpressions, without(keys[0], theirs[keys[0]]).MatchExpressions)
		} else {
			w.Alike = append(w.Alike, other.String())
		}
	}
	text, _ := json.Marshal(s) // plain data
	w.Selector = string(text)
}

func (w *workload) hasPod(s kubernetes.Selector) bool {
	return slices.ContainsFunc(w.pods, func(p *pod) bool { return s.Matches(p.labels) })
}

// without returns the selector for the pods that lack a label.
func without(key, value string) kubernetes.Selector {
	return kubernetes.Selector{MatchExpressions: []kubernetes.Expression{{Key: key, Operator: "NotIn", Values: []string{value}}}}
}
