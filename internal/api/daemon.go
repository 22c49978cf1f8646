package api

// SocketName is the name of the control socket inside the run directory.
const SocketName = "weave-api.sock"

// The operations on the daemon as a whole.
var (
	// GetVersion returns the daemon's Version.
	GetVersion = Op[None, string]{Route: "GET /version"}
	// GetInstance returns the ID that launch printed.
	GetInstance = Op[None, string]{Route: "GET /instance"}
	// GetPage returns the URL of the page. If there is no page, the error says why.
	GetPage = Op[None, string]{Route: "GET /ui"}
	// GetLaunchWarnings returns what the user should know after a launch. It waits up to two seconds for the targets' answers.
	GetLaunchWarnings = Op[None, Warnings]{Route: "GET /password/refusals"}
	// Stop starts the shutdown and does not wait for it.
	Stop = Op[None, None]{Route: "POST /stop"}
	// Reset removes all of weave's interfaces, rules and files, and then is like Stop.
	Reset = Op[ResetRequest, None]{Route: "POST /reset"}
	// Backup returns a copy of the state file.
	Backup = Op[None, []byte]{Route: "GET /backup"}
	// Restart ends the daemon, so that its supervisor starts it with the staged backup.
	Restart = Op[None, None]{Route: "POST /restart"}
)

// ResetRequest is the request of Reset.
type ResetRequest struct {
	Leave bool `form:"leave,loose"` // all other hosts forget this one, and their targets that led to it
}

// Restored describes a backup that is staged.
type Restored struct {
	Name      string // the peer's
	Targets   []string
	Passwords int
	Outdated  bool // it has a password that was retired since, so the host keeps its present ones

	Unconfirmed bool // its password may be retired, so the host admits no unknown host for now
	BeforeJoin  bool // the host has joined a network since, and is now outside it
}
