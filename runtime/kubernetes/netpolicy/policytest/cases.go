package policytest

import (
	"encoding/json"
	"fmt"

	"weave.example/weave/runtime/kubernetes"
)

// of parses the JSON spec of a policy.
func of(namespace, spec string) *kubernetes.NetworkPolicy {
	p := &kubernetes.NetworkPolicy{Namespace: namespace}
	if err := json.Unmarshal([]byte(spec), &p.Spec); err != nil {
		panic(fmt.Sprintf("policytest: %s: %v", spec, err)) // a mistake in the table
	}
	return p
}

// one returns a case with one policy in the namespace x.
func one(name, spec, want string) Case {
	return Case{Name: name, Policies: []*kubernetes.NetworkPolicy{of("x", spec)}, Want: want}
}

func several(name, want string, policies ...*kubernetes.NetworkPolicy) Case {
	for i, p := range policies {
		p.Name = fmt.Sprint("p", i+1)
	}
	return Case{Name: name, Policies: policies, Want: want}
}

const (
	podA = `"podSelector":{"matchLabels":{"pod":"a"}}`
	all  = `"podSelector":{}`
	in   = `"policyTypes":["Ingress"]`
	out  = `"policyTypes":["Egress"]`
	both = `"policyTypes":["Ingress","Egress"]`
)

// Cases returns the table.
func Cases() []Case {
	list := []Case{
		{Name: "without a policy"},
		one("nobody reaches a namespace", `{`+all+`,`+in+`}`, `no * -> x/*`),
		one("a namespace reaches nobody", `{`+all+`,`+out+`}`, `no x/* -> *`),
		one("a namespace is alone, and its pods with it", `{`+all+`,`+both+`}`, "no * -> x/*\nno x/* -> *"),
		one("everybody reaches a namespace", `{`+all+`,`+in+`,"ingress":[{}]}`, ``),
		one("a namespace reaches everybody", `{`+all+`,`+out+`,"egress":[{}]}`, ``),
		one("nobody reaches a pod", `{`+podA+`,`+in+`}`, `no * -> x/a`),
		one("a pod reaches nobody", `{`+podA+`,`+out+`}`, `no x/a -> *`),
		one("a policy that selects nobody", `{"podSelector":{"matchLabels":{"pod":"q"}},`+both+`}`, ``),

		one("types by default: receiving", `{`+podA+`}`, `no * -> x/a`),
		one("types by default: rules for sending", `{`+podA+`,"egress":[{}]}`, `no * -> x/a`),
		one("types by default: some for sending", `{`+podA+`,"egress":[{"ports":[{"port":80}]}]}`, "no * -> x/a\nno x/a -> *\nyes x/a -> * tcp/80"),
		one("types say sending, rules for receiving do not count", `{`+podA+`,`+out+`,"ingress":[{"ports":[{"port":80}]}]}`, `no x/a -> *`),
		one("types say receiving, rules for sending do not count", `{`+podA+`,`+in+`,"egress":[{"ports":[{"port":80}]}]}`, `no * -> x/a`),

		one("pods of the same namespace", `{`+podA+`,"ingress":[{"from":[{"podSelector":{}}]}]}`, "no * -> x/a\nyes x/* -> x/a"),
		one("a pod of the same namespace", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`, "no * -> x/a\nyes x/b -> x/a"),
		one("two pods, each by a peer", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"b"}}},{"podSelector":{"matchLabels":{"pod":"c"}}}]}]}`,
			"no * -> x/a\nyes x/b,x/c -> x/a"),
		one("two pods, each by a rule", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]},{"from":[{"podSelector":{"matchLabels":{"pod":"c"}}}]}]}`,
			"no * -> x/a\nyes x/b,x/c -> x/a"),
		one("two labels that no pod has both", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"b","tier":"back"}}}]}]}`, `no * -> x/a`),
		one("two labels of one pod", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"c","tier":"back"}}}]}]}`, "no * -> x/a\nyes x/c -> x/a"),

		one("a namespace by its label", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}}]}]}`, "no * -> x/a\nyes y/* -> x/a"),
		one("a namespace by its name", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"z"}}}]}]}`, "no * -> x/a\nyes z/* -> x/a"),
		one("all namespaces, which is all pods and no host", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{}}]}]}`, "no * -> x/a\nyes pods -> x/a"),
		one("several namespaces by one label", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"stage":"prod"}}}]}]}`, "no * -> x/a\nyes x/*,y/* -> x/a"),
		one("a pod in a namespace", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"ns":"y"}},"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`,
			"no * -> x/a\nyes y/b -> x/a"),
		one("a pod or a namespace", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}},{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`,
			"no * -> x/a\nyes y/*,x/b -> x/a"),
		one("pods of a name in all namespaces", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{},"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`,
			"no * -> x/a\nyes */b -> x/a"),
		one("a namespace that is not there", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"ns":"q"}}}]}]}`, `no * -> x/a`),

		one("expression In", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchExpressions":[{"key":"pod","operator":"In","values":["b","c","q"]}]}}]}]}`,
			"no * -> x/a\nyes x/b,x/c -> x/a"),
		one("expression NotIn, also without the label", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchExpressions":[{"key":"tier","operator":"NotIn","values":["back"]}]}}]}]}`,
			"no * -> x/a\nyes x/a,x/b -> x/a"),
		one("expression Exists", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchExpressions":[{"key":"tier","operator":"Exists"}]}}]}]}`, "no * -> x/a\nyes x/c -> x/a"),
		one("expression DoesNotExist", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{},"podSelector":{"matchExpressions":[{"key":"tier","operator":"DoesNotExist"}]}}]}]}`,
			"no * -> x/a\nyes */a,*/b -> x/a"),
		one("expressions on namespaces", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchExpressions":[{"key":"ns","operator":"NotIn","values":["x","z"]}]}}]}]}`,
			"no * -> x/a\nyes y/* -> x/a"),
		one("an expression and a label", `{`+podA+`,"ingress":[{"from":[{"namespaceSelector":{"matchLabels":{"stage":"prod"},"matchExpressions":[{"key":"ns","operator":"In","values":["y","z"]}]}}]}]}`,
			"no * -> x/a\nyes y/* -> x/a"),
		one("an expression selects the pods", `{"podSelector":{"matchExpressions":[{"key":"pod","operator":"NotIn","values":["a"]}]},`+in+`}`, `no * -> x/b,x/c`),
		one("pods without a label are selected", `{"podSelector":{"matchExpressions":[{"key":"tier","operator":"DoesNotExist"}]},`+out+`}`, `no x/a,x/b -> *`),

		one("one port", `{`+podA+`,"ingress":[{"ports":[{"port":80}]}]}`, "no * -> x/a\nyes * -> x/a tcp/80"),
		one("one port for a pod", `{`+podA+`,"ingress":[{"ports":[{"port":80}],"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`, "no * -> x/a\nyes x/b -> x/a tcp/80"),
		one("two ports", `{`+podA+`,"ingress":[{"ports":[{"port":80},{"port":81,"protocol":"TCP"}]}]}`, "no * -> x/a\nyes * -> x/a tcp/80,tcp/81"),
		one("a port for each of two", `{`+podA+`,"ingress":[{"ports":[{"port":80}],"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]},{"ports":[{"port":81}],"from":[{"podSelector":{"matchLabels":{"pod":"c"}}}]}]}`,
			"no * -> x/a\nyes x/b -> x/a tcp/80\nyes x/c -> x/a tcp/81"),
		one("a port of UDP", `{`+podA+`,"ingress":[{"ports":[{"port":80,"protocol":"UDP"}]}]}`, "no * -> x/a\nyes * -> x/a udp/80"),
		one("a port of SCTP", `{`+podA+`,"ingress":[{"ports":[{"port":80,"protocol":"SCTP"}]}]}`, "no * -> x/a\nyes * -> x/a sctp/80"),
		one("a port of two protocols", `{`+podA+`,"ingress":[{"ports":[{"port":80,"protocol":"UDP"},{"port":80}]}]}`, "no * -> x/a\nyes * -> x/a udp/80,tcp/80"),
		one("all ports of a protocol", `{`+podA+`,"ingress":[{"ports":[{"protocol":"TCP"}]}]}`, "no * -> x/a\nyes * -> x/a tcp/80,tcp/81"),
		one("a port nobody asks for", `{`+podA+`,"ingress":[{"ports":[{"port":8080}]}]}`, `no * -> x/a`),
		one("a range of ports", `{`+podA+`,"ingress":[{"ports":[{"port":79,"endPort":80}]}]}`, "no * -> x/a\nyes * -> x/a tcp/80"),
		one("a range of all ports", `{`+podA+`,"egress":[{"ports":[{"port":1,"endPort":65535,"protocol":"UDP"}]}],`+out+`}`, "no x/a -> *\nyes x/a -> * udp/80,udp/81"),

		one("a named port", `{`+podA+`,"ingress":[{"ports":[{"port":"web"}]}]}`, "no * -> x/a\nyes * -> x/a tcp/80"),
		one("a named port that differs among pods", `{`+all+`,"ingress":[{"ports":[{"port":"web"}]}]}`, "no * -> x/*\nyes * -> x/a,x/b tcp/80\nyes * -> x/c tcp/81"),
		one("a named port of UDP", `{`+podA+`,"ingress":[{"ports":[{"port":"ask","protocol":"UDP"}]}]}`, "no * -> x/a\nyes * -> x/a udp/80"),
		one("a name of another protocol's port", `{`+podA+`,"ingress":[{"ports":[{"port":"ask"}]}]}`, `no * -> x/a`),
		one("a named port of others", `{`+podA+`,`+out+`,"egress":[{"ports":[{"port":"web"}],"to":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}}]}]}`,
			"no x/a -> *\nyes x/a -> y/a,y/b tcp/80\nyes x/a -> y/c tcp/81"),
		one("a named port of anybody", `{`+podA+`,`+out+`,"egress":[{"ports":[{"port":"web"}]}]}`, "no x/a -> *\nyes x/a -> */a,*/b tcp/80\nyes x/a -> */c tcp/81"),

		one("a pod may only ask a pod", `{`+podA+`,`+out+`,"egress":[{"to":[{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`, "no x/a -> *\nyes x/a -> x/b"),
		one("a pod may only ask a namespace, at a port", `{`+podA+`,`+out+`,"egress":[{"ports":[{"port":81}],"to":[{"namespaceSelector":{"matchLabels":{"ns":"z"}}}]}]}`,
			"no x/a -> *\nyes x/a -> z/* tcp/81"),

		one("a block of addresses may ask", `{`+podA+`,"ingress":[{"from":[{"ipBlock":{"cidr":"192.0.2.0/24"}},{"ipBlock":{"cidr":"2001:db8::/64"}}]}]}`, "no * -> x/a\nyes out* -> x/a"),
		one("a block with a hole", `{`+podA+`,"ingress":[{"from":[{"ipBlock":{"cidr":"192.0.2.0/24","except":["192.0.2.128/25"]}},{"ipBlock":{"cidr":"2001:db8::/64","except":["2001:db8::200/128"]}}]}]}`,
			"no * -> x/a\nyes out1 -> x/a"),
		one("a block to ask, with a hole that another fills", `{`+podA+`,`+out+`,"egress":[{"to":[{"ipBlock":{"cidr":"192.0.2.0/24","except":["192.0.2.10/32","192.0.2.200/32"]}},{"ipBlock":{"cidr":"192.0.2.200/32"}},{"ipBlock":{"cidr":"2001:db8::200/128"}}]}]}`,
			"no x/a -> *\nyes x/a -> out2"),
		one("all addresses", `{`+podA+`,"ingress":[{"from":[{"ipBlock":{"cidr":"0.0.0.0/0"}},{"ipBlock":{"cidr":"::/0"}}]}]}`, ``),
		one("all addresses but the pods'", `{`+podA+`,`+out+`,"egress":[{"to":[{"ipBlock":{"cidr":"0.0.0.0/0","except":["10.32.0.0/12"]}},{"ipBlock":{"cidr":"::/0","except":["fd00:32::/64"]}}]}]}`,
			"no x/a -> *\nyes x/a -> out*"),
		one("a block that holds a pod", `{`+podA+`,"ingress":[{"from":[{"ipBlock":{"cidr":"10.32.0.17/32"}},{"ipBlock":{"cidr":"fd00:32::a20:11/128"}}]}]}`, "no * -> x/a\nyes y/a -> x/a"),
		one("nodes are addresses", `{`+podA+`,"ingress":[{"from":[{"ipBlock":{"cidr":"10.32.0.200/29"}},{"ipBlock":{"cidr":"fd00:32::a20:c8/125"}}]}]}`, "no * -> x/a\nyes node1,node2,x/h -> x/a"),
		one("a pod in the node's network is none that selectors mean", `{`+podA+`,`+out+`,"egress":[{"to":[{"podSelector":{"matchLabels":{"pod":"h"}}}]}]}`, `no x/a -> *`),
		one("a pod in the node's network is not selected", `{"podSelector":{"matchLabels":{"pod":"h"}},`+both+`}`, ``),

		several("policies for one pod add up", "no * -> x/a\nyes x/b -> x/a\nyes y/* -> x/a tcp/80",
			of("x", `{`+podA+`,"ingress":[{"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`),
			of("x", `{`+podA+`,"ingress":[{"ports":[{"port":80}],"from":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}}]}]}`)),
		several("what one policy allows no other takes away", ``,
			of("x", `{`+all+`,`+in+`}`), of("x", `{`+all+`,"ingress":[{}]}`)),
		several("all is closed, and one way open", "no * -> x/*\nno x/* -> *\nyes x/b -> x/a tcp/80",
			of("x", `{`+all+`,`+both+`}`),
			of("x", `{`+podA+`,"ingress":[{"ports":[{"port":80}],"from":[{"podSelector":{"matchLabels":{"pod":"b"}}}]}]}`),
			of("x", `{"podSelector":{"matchLabels":{"pod":"b"}},`+out+`,"egress":[{"ports":[{"port":80}],"to":[{"podSelector":{"matchLabels":{"pod":"a"}}}]}]}`)),
		several("allowed to receive is not allowed to send", "no y/* -> *\nno * -> x/a\nyes x/* -> x/a",
			of("y", `{`+all+`,`+out+`}`), of("x", `{`+podA+`,"ingress":[{"from":[{"podSelector":{}},{"namespaceSelector":{"matchLabels":{"ns":"y"}}}]}]}`)),
		several("two namespaces keep to themselves", "no * -> x/*,y/*\nyes x/* -> x/*\nyes y/* -> y/*",
			of("x", `{`+all+`,"ingress":[{"from":[{"podSelector":{}}]}]}`), of("y", `{`+all+`,"ingress":[{"from":[{"podSelector":{}}]}]}`)),
		several("sending and receiving by different ports", "no x/a -> *\nyes x/a -> * tcp/80,tcp/81\nno * -> y/a\nyes * -> y/a tcp/81,udp/81\nno x/a -> y/a udp/81",
			of("x", `{`+podA+`,`+out+`,"egress":[{"ports":[{"protocol":"TCP"}]}]}`),
			of("y", `{`+podA+`,"ingress":[{"ports":[{"port":81},{"port":81,"protocol":"UDP"}]}]}`)),
	}
	for i := range list {
		for j, p := range list[i].Policies {
			p.Name = fmt.Sprint("p", j+1)
		}
	}
	return list
}
