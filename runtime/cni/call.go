package cni

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
)

// Values of CNI_COMMAND.
const (
	commandAdd     = "ADD"
	commandDel     = "DEL"
	commandCheck   = "CHECK"
	commandStatus  = "STATUS"
	commandGC      = "GC"
	commandVersion = "VERSION"
)

// Versions returns the supported CNI versions, the oldest first.
func Versions() []string {
	return []string{"0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"}
}

// withoutVersion is the version of a configuration that names none.
const withoutVersion = "0.1.0"

// before reports whether version is older than other. Comparing strings works because each part has one digit.
func before(version, other string) bool { return version < other }

// Error codes. Those from 100 on are specific to this plugin.
const (
	CodeVersion     = 1
	CodeUnsupported = 2
	CodeUnknown     = 3 // the container does not exist
	CodeEnvironment = 4
	CodeIO          = 5
	CodeDecode      = 6
	CodeConfig      = 7
	CodeLater       = 11 // try again
	CodeNotReady    = 50 // STATUS: containers cannot be added
	CodeFailed      = 100
	CodeChanged     = 101 // CHECK: the interface has changed
)

// Error is an error in the format that runtimes read.
type Error struct {
	Code    int    `json:"code"`
	Msg     string `json:"msg"`
	Details string `json:"details,omitempty"`
}

func (e *Error) Error() string { return e.Msg }

// Errorf returns an Error with a formatted message.
func Errorf(code int, format string, args ...any) *Error {
	return &Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// Call is one request from a runtime.
type Call struct {
	Command   string
	Container string
	Namespace string // path of the network namespace; "" if it has gone
	Interface string
	Args      map[string]string // CNI_ARGS, which identify the container
	Path      []string          // directories with plugins
	Config    Config

	previous Result // decoded from Config.Previous
	input    []byte
	env      []string
}

// Config holds the fields of the network configuration that this plugin reads.
type Config struct {
	CNIVersion string `json:"cniVersion"`
	Name       string `json:"name"` // the runtime's name of the network
	Type       string `json:"type"`

	Network     string `json:"network"` // weave's name of the network; "" is the default network
	Bridge      string `json:"bridge"`
	MTU         int    `json:"mtu"`
	HairpinMode *bool  `json:"hairpinMode"`
	IsGateway   bool   `json:"isGateway"`
	IPMasq      bool   `json:"ipMasq"`
	IPAM        IPAM   `json:"ipam"` // only Type is set for another IPAM plugin
	DNS         DNS    `json:"dns"`
	Socket      string `json:"socket"` // of the daemon's API

	Runtime struct {
		IPs     []string `json:"ips"`
		MAC     string   `json:"mac"`
		Aliases aliases  `json:"aliases"`
	} `json:"runtimeConfig"`
	Arguments struct {
		CNI struct {
			IPs []string `json:"ips"`
			MAC string   `json:"mac"`
		} `json:"cni"`
	} `json:"args"`

	Previous json.RawMessage `json:"prevResult"`
	Valid    []Attachment    `json:"cni.dev/valid-attachments"` // GC: the attachments to keep
}

// aliases holds the capability of that name by network. CNI's conventions have a list, which is kept under "". Podman sends a map.
type aliases map[string][]string

// UnmarshalJSON reads either form.
func (a *aliases) UnmarshalJSON(text []byte) error {
	var list []string
	if json.Unmarshal(text, &list) == nil {
		*a = aliases{"": list}
		return nil
	}
	return below("runtimeConfig.aliases", json.Unmarshal(text, (*map[string][]string)(a)))
}

// Aliases returns the container's other names in this network.
func (c Config) Aliases() []string {
	return slices.Concat(c.Runtime.Aliases[""], c.Runtime.Aliases[c.Name])
}

// IPAM says where addresses come from.
type IPAM struct {
	Type    string     `json:"type"`
	Subnet  string     `json:"subnet"`
	Range   string     `json:"range"`
	Gateway netip.Addr `json:"gateway"`
	Routes  []Route    `json:"routes"`
	IPv6    bool       `json:"ipv6"`
}

// OurIPAM is the type of weave's IPAM plugin.
const OurIPAM = "weave-ipam"

// Ours reports whether weave allocates the addresses, which is the default.
func (i IPAM) Ours() bool { return i.Type == "" || i.Type == OurIPAM }

// UnmarshalJSON ignores the settings of other IPAM plugins, where the same keys may have other types.
func (i *IPAM) UnmarshalJSON(text []byte) error {
	type plain IPAM
	var named struct {
		Type string `json:"type"`
	}
	if err := json.Unmarshal(text, &named); err != nil {
		return below("ipam", err)
	}
	if *i = (IPAM{Type: named.Type}); !i.Ours() {
		return nil
	}
	err := json.Unmarshal(text, (*plain)(i))
	if _, placed := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !placed {
		return fmt.Errorf(`an address in "ipam": %w`, err)
	}
	return below("ipam", err)
}

// Attachment identifies a container's interface.
type Attachment struct {
	Container string `json:"containerID"`
	Interface string `json:"ifname"`
}

// maxInput limits the size of a configuration, in bytes.
const maxInput = 4 << 20

// read parses a request from the environment and standard input.
func read(env []string, input io.Reader) (*Call, error) {
	get := func(name string) (value string) {
		for _, line := range env {
			if text, ok := strings.CutPrefix(line, name+"="); ok {
				value = text
			}
		}
		return value
	}
	c := &Call{
		Command: get("CNI_COMMAND"), Container: get("CNI_CONTAINERID"), Namespace: get("CNI_NETNS"), Interface: get("CNI_IFNAME"),
		Path: filepath.SplitList(get("CNI_PATH")), Args: map[string]string{}, env: env,
	}
	var err error
	if c.input, err = io.ReadAll(io.LimitReader(input, maxInput)); err != nil {
		return c, Errorf(CodeIO, "read the configuration: %v", err)
	}
	if err := json.Unmarshal(c.input, &c.Config); err != nil && !(c.Command == commandVersion && len(c.input) == 0) {
		return c, Errorf(CodeDecode, "cannot decode the configuration: %s", explainJSON(c.input, err))
	}
	c.Config.CNIVersion = cmp.Or(c.Config.CNIVersion, withoutVersion)
	for pair := range strings.SplitSeq(get("CNI_ARGS"), ";") {
		if name, value, ok := strings.Cut(pair, "="); ok {
			c.Args[name] = value
		} else if pair != "" {
			return c, Errorf(CodeEnvironment, "CNI_ARGS has %q, which is not NAME=VALUE", pair)
		}
	}
	if len(c.Config.Previous) > 0 && c.Command != commandDel { // DEL must work even with a damaged result
		if c.previous, err = decode(c.Config.Previous); err != nil {
			return c, Errorf(CodeDecode, "prevResult: %v", err)
		}
	}
	return c, c.check(get)
}

// check returns an error if the version is not supported or a required value is missing.
func (c *Call) check(getenv func(string) string) error {
	if !slices.Contains(Versions(), c.Config.CNIVersion) {
		if c.Command == commandVersion { // VERSION asks which versions are supported
			return nil
		}
		return Errorf(CodeVersion, "the configuration has CNI version %s, this program speaks %s", c.Config.CNIVersion, strings.Join(Versions(), ", "))
	}
	var needs []string
	switch c.Command {
	case commandAdd, commandCheck:
		needs = []string{"CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME"}
	case commandDel: // the namespace may have gone
		needs = []string{"CNI_CONTAINERID", "CNI_IFNAME"}
	case commandStatus, commandGC, commandVersion:
	case "":
		return Errorf(CodeEnvironment, "CNI_COMMAND is missing: container runtimes run this program, see 'weave help setup-cni'")
	default:
		return Errorf(CodeEnvironment, "there is no command %q", c.Command)
	}
	for _, name := range needs {
		if getenv(name) == "" {
			return Errorf(CodeEnvironment, "%s is missing", name)
		}
	}
	if c.Config.Name == "" && c.Command != commandVersion {
		return Errorf(CodeConfig, `the configuration has no "name"`)
	}
	return nil
}
