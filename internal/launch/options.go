package launch

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"weave.example/weave/internal/node/config"
)

// Default addresses of the read-only listeners.
const (
	DefaultHTTP   = "127.0.0.1:6784"
	DefaultStatus = "127.0.0.1:6782"
)

// Options holds the checked options of launch.
type Options struct {
	Node      config.Config // without Log and Instance
	Level     string        // a key of logLevels
	NoRestart bool
	// StandingInvitation is set if every start repeats the invitation, as from a file or a service's command line.
	StandingInvitation bool

	// For a daemon in the background:
	Unit   *Unit   `json:"-"`          // where it runs; nil for a supervisor
	Record *record `json:",omitempty"` // what the launch command saves; Background sets it
	Pair   func()  `json:"-"`          // is called once it has dialled its targets; may be nil

	// For a daemon in the foreground:
	Given     *Saved `json:"-"` // what it saves once it answers; nil for nothing
	Inherited bool   `json:"-"` // it is a service with the options of the last launch
	instance  string // of the launch command that handed the options over, and finishes the launch
}

// The processes of a launch get its options through the environment, because the options include passwords and only their user can read it.
// Their command line only identifies the daemon in a process list.

// envConfig holds the options, as JSON.
const envConfig = "WEAVE_LAUNCH_CONFIG"

// pack returns the environment entry that hands the options over.
func (o Options) pack() string {
	text, _ := json.Marshal(o) // plain data, cannot fail
	return envConfig + "=" + string(text)
}

// readHandover returns the options that pack put in the environment.
func readHandover() (o Options, err error) {
	if err := json.Unmarshal([]byte(os.Getenv(envConfig)), &o); err != nil {
		return o, fmt.Errorf("started by hand: use 'weave launch' (%w)", err)
	}
	return o, nil
}

// commandLine returns the arguments that process lists show.
func (o Options) commandLine() []string {
	return []string{filepath.Base(os.Args[0]), "launch", "--nickname=" + o.Node.Nickname, "--port=" + strconv.Itoa(o.Node.Port)}
}

// environment returns the environment for a process with the given role.
func (h *Host) environment(opts Options, role, instance string) []string {
	return append(os.Environ(),
		envRole+"="+role,
		envInstance+"="+instance,
		opts.pack(),
		"WEAVE_STATE_DIR="+h.Dirs.State,
		"WEAVE_RUN_DIR="+h.Dirs.Run)
}
