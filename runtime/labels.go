package runtime

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// EnvWait is the variable with which a container says how long it waits for the network.
const EnvWait = "WEAVE_WAIT"

// The labels with which a container restricts its connections. Package filter reads them.
const LabelFrom, LabelOut = "weave.allow-from", "weave.allow-out"

var ownLabels = []string{LabelAttach, LabelAddresses, LabelHostname, LabelMAC, LabelMTU, LabelDNS, LabelSingle, LabelAllow, LabelFrom, LabelOut}

// Restricted reports whether a container has LabelFrom or LabelOut.
func Restricted(labels map[string]string) bool { return labels[LabelFrom]+labels[LabelOut] != "" }

// ErrSharedLabel refuses a Restricted container that joins another's namespace without a hook.
var ErrSharedLabel = errors.New("the labels " + LabelFrom + " and " + LabelOut + " cannot hold from the first packet of a container that " +
	"shares another's network, because its engine starts it without asking weave; put them on that other container")

// KeepsResolvers reports whether the labels of a container forbid changing its name servers.
func KeepsResolvers(labels map[string]string) bool {
	on, ok := spelling.Switch(labels[LabelDNS])
	return ok && !on
}

// IgnoredSettings explains each label and variable of a container that seems meant for weave and has no effect. They cannot be refused,
// because they may come from an image, and a container that has them must still restart. all is as for [RequestOf].
func IgnoredSettings(c Container, all bool) (why []string) {
	ignored := func(format string, args ...any) { why = append(why, "weave ignores the "+fmt.Sprintf(format, args...)) }
	dotted := strings.NewReplacer("-", ".", "_", ".", "/", ".")
	for _, key := range slices.Sorted(maps.Keys(c.Labels)) {
		plain := strings.ToLower(strings.TrimSpace(spelling.Plain(key)))
		resembles := func(label string) bool { return dotted.Replace(label) == dotted.Replace(plain) }
		if !slices.Contains(ownLabels, key) && (strings.HasPrefix(plain, LabelAttach+".") || slices.ContainsFunc(ownLabels, resembles)) {
			ignored("label %q: %s", key, labelAdvice(key))
		}
	}
	for _, variable := range c.Env {
		// Other programs have such variables too, so only a near miss counts.
		name, _, _ := strings.Cut(variable, "=")
		rest, ours := strings.CutPrefix(strings.ToUpper(name), "WEAVE_")
		if best := spelling.Closest(rest, []string{"CIDR", "WAIT"}); ours && best != "" && name != EnvAddresses && name != EnvWait {
			ignored("variable %q: did you mean WEAVE_%s?", name, best)
		}
	}
	if text, given := c.Labels[LabelDNS]; given {
		if _, ok := spelling.Switch(text); !ok {
			ignored("label %s=%q: it is true or false", LabelDNS, text)
		}
	}
	if c.OnHost() && Restricted(c.Labels) {
		ignored("labels %s and %s: the container uses the host's network", LabelFrom, LabelOut)
	}
	if text := c.Labels[LabelSingle]; text != "" {
		if _, ok := spelling.Switch(text); !ok {
			why = append(why, fmt.Sprintf("weave takes the label %s=%q for true: write true or false", LabelSingle, text))
		}
	}
	variable, hasVariable := c.Getenv(EnvAddresses)
	label, hasLabel := c.Labels[LabelAddresses]
	mark, marked := c.Labels[LabelAttach]
	if hasVariable && hasLabel && variable != label {
		ignored("label %s: the variable %s takes precedence", LabelAddresses, EnvAddresses)
	}
	switch w, err := RequestOf(c, all); {
	case err != nil:
	case marked && (hasVariable || hasLabel):
		if wanted, _ := parseAttach(mark); wanted != w.Wanted {
			ignored("label %s=%q: %s and %s take precedence", LabelAttach, mark, EnvAddresses, LabelAddresses)
		}
	case !w.Wanted && !marked && !hasVariable && !hasLabel:
		for _, key := range []string{LabelHostname, LabelMAC, LabelMTU} {
			if _, given := c.Labels[key]; given {
				ignored("label %s: it is for containers that labels attach; add %s=true, or use the engine's own option in a network", key, LabelAttach)
			}
		}
	}
	return why
}

// labelAdvice is like spelling.Advice, but does not count the common prefix of weave's labels as a similarity.
func labelAdvice(key string) string {
	var rests []string
	for _, label := range ownLabels[1:] {
		rests = append(rests, strings.TrimPrefix(label, LabelAttach+"."))
	}
	if rest, ok := strings.CutPrefix(key, LabelAttach+"."); ok && spelling.Closest(rest, rests) == "" {
		return "weave knows " + strings.Join(ownLabels, ", ")
	}
	return spelling.Advice(key, ownLabels)
}

// parseAttach parses the value of LabelAttach.
func parseAttach(text string) (wanted, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "":
		return true, true
	case none:
		return false, true
	}
	return spelling.Switch(text)
}
