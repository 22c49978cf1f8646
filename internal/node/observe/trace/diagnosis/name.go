package diagnosis

import (
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
)

// name adds the step that leads from the user's word to the destination's address.
func (t *tracing) name() {
	l, from := t.Lookup, t.From.Name
	is := fmt.Sprintf("%s is %s", t.Asked, t.To.Address.Addr())
	if t.Choices > 1 {
		is = fmt.Sprintf("%s has %d replicas", t.Asked, t.Choices)
	}
	switch {
	case t.Naming == Served:
		t.service()
	case t.Naming == Literal:
		t.add("name", api.Computed, "%s is an address, and needs no lookup", t.To.Address.Addr())
	case t.Naming == Unresolved:
		t.fail("name", api.Computed, t.unknownName())
	case !t.To.Address.IsValid():
		t.add("name", api.Computed, "%s stands for %s", t.Asked, t.To.public())
	case t.Naming == Selected:
		t.add("name", api.Computed, "%s; that is no name for programs, so it is not looked up", is)
	case l == nil && t.Naming == Registered:
		t.add("name", api.Computed, "%s in weave's name server", is)
	case l == nil:
		t.add("name", api.Computed, "weave knows %s, but programs cannot look it up by that name", t.Asked)
		t.caveat("programs cannot look up the name %s", t.Asked)
	case l.Skipped != "":
		t.add("name", api.Unknown, "%s, but the name was not looked up in %s: %s", is, from, l.Skipped)
		t.caveat("the name %s was not looked up", t.Asked)
	case len(l.Addresses) > 0 && len(t.Strays) == 0:
		t.add("name", api.Measured, "%s, according to %s", is, l.origin(from))
		if l.Unanswered != "" {
			t.caveat("lookups are slow or fail, because no name server of %s answers for %s", from, l.Unanswered)
		}
	case t.Naming == Unregistered && l.Server.IsValid(): // weave has not promised the name, so it only selects the container
		t.add("name", api.Measured, "weave knows %s, but programs in %s cannot look it up by that name", t.Asked, from)
		t.caveat("programs in %s must use its address, because the name %s does not lead there", from, t.Asked)
	case len(t.Strays) > 0:
		t.fail("name", api.Measured, t.wrongAddress(is))
	default:
		t.fail("name", api.Measured, t.failedLookup())
	}
}

// origin says where a container has found a name.
func (l *Lookup) origin(container string) string {
	if !l.Server.IsValid() {
		return "/etc/hosts in " + container
	}
	return fmt.Sprintf("a query from %s to %s", container, l.Server)
}

func (t *tracing) unknownName() finding {
	f := finding{
		cause: api.CauseUnknownName, text: fmt.Sprintf("no running container is called %q, and the name server does not know it", t.Asked),
		remedy: "start the container, or compare the name with 'weave status dns' and 'weave ps --all-hosts'",
	}
	if t.Withheld != "" {
		f.text = fmt.Sprintf("%s gets no answer for %q", t.From.Name, t.Asked)
		f.remedy = t.Withheld
	} else if t.Cluster {
		f.text = fmt.Sprintf("weave knows no running pod or Service as %q", t.Asked)
		f.remedy = "compare the name with 'kubectl get pods,services -A', and give it as NAME.NAMESPACE" + t.servicesHint()
	}
	if len(t.Unreachable) > 0 {
		f.remedy += "; it may be on a host that is not reachable: " + strings.Join(t.Unreachable, ", ")
	}
	f.remedy += UnaskedHint(t.Unasked)
	return f
}

// UnaskedHint returns a clause about the engines that could not be asked for a container, after a semicolon, or "" if there are none.
func UnaskedHint(engines []string) string {
	if len(engines) == 0 {
		return ""
	}
	return "; it may run unattached in an engine whose service does not answer: " + api.Some(engines)
}

const useNameServer = "give %s weave's name server: create it without --without-dns and the label weave.dns=false, or with the options of 'weave dns-args'"

func (t *tracing) wrongAddress(is string) finding {
	l, from := t.Lookup, t.From.Name
	f := finding{
		api.CauseWrongAddress, arrived, fmt.Sprintf("%s, but %s gives %s", is, l.origin(from), api.Some(api.Texts(t.Strays))), fmt.Sprintf(useNameServer, from),
	}
	switch {
	case !l.Server.IsValid():
		f.remedy = fmt.Sprintf("remove %s from /etc/hosts in %s, and from its --add-host or extra_hosts", t.Asked, from)
	case l.Intercepted:
		f.remedy = fmt.Sprintf("use the full name with weave's domain; a local network or a search domain of %s has the name %s too", from, t.Asked)
	}
	return f
}

func (t *tracing) failedLookup() finding {
	l, from := t.Lookup, t.From.Name
	f := finding{
		api.CauseLookupFailed, arrived, fmt.Sprintf("%s cannot look up %s: its name server %s %s", from, t.Asked, l.Server, l.Failure), fmt.Sprintf(useNameServer, from),
	}
	if l.Intercepted {
		f.remedy = fmt.Sprintf("check /etc/resolv.conf in %s, and that its routes and firewall let DNS pass; 'weave status dns' on %s must list the name, and 'weave status' no problem with it", from, t.From.Host)
	}
	return f
}
