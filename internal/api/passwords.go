package api

import "strings"

// The operations on the passwords of a running daemon.
var (
	// AddPassword accepts another password. The daemon tries it last when it dials.
	AddPassword = Op[PasswordRequest, None]{Route: "POST /password/add"}
	// RetirePassword stops accepting a password, given as itself or by its ID. It warns about peers and clients that this locks out.
	RetirePassword = Op[PasswordRequest, Warnings]{Route: "POST /password/retire"}
	// FollowPasswords adds the passwords among the lines of an externally managed file. It returns the reachable peers that accept none of
	// them yet.
	FollowPasswords = Op[PasswordFile, []string]{Route: "POST /password/follow"}
	// RotatePassword gives all hosts a new password, and then retires all others everywhere. It returns the number of hosts that have
	// done both, and warns of the others.
	RotatePassword = Op[RotateRequest, Rotation]{Route: "POST /password/rotate"}
	// BeginRotation makes a host accept the key of the new password, and returns the keys of its other ones.
	BeginRotation = Op[[]byte, []byte]{Method: "password.begin"}
	// ListPasswords describes the passwords that any reachable host accepts, this host's first.
	ListPasswords = Op[None, []Password]{Route: "GET /password"}
)

// PasswordRequest holds one password.
type PasswordRequest struct {
	Password string `form:"password"`
}

// Complete checks the password.
func (q *PasswordRequest) Complete() error {
	if q.Password == "" || strings.ContainsAny(q.Password, "\r\n") {
		return Invalid("a password is needed, on one line")
	}
	return nil
}

// PasswordFile is the request of FollowPasswords.
type PasswordFile struct {
	Lines []string `form:"password"`
	Only  bool     `form:"only,present"` // retire all other passwords once every reachable peer accepts one of these
}

// Password describes a password without revealing it.
type Password struct {
	ID       string   // 16 hex digits, the same on all peers
	Accepted int      // reachable peers that accept it; this one counts too
	Peers    int      // reachable peers, including this one
	Hosts    []string `json:",omitempty"` // the nicknames of those that accept it
	Retired  bool     `json:",omitempty"` // on this host, or by a rotation
}

// RotateRequest is the request of RotatePassword.
type RotateRequest struct {
	Password string `form:"password"`    // "" generates one
	Force    bool   `form:"force,loose"` // lock out the hosts that cannot take part
}

// Rotation is the reply of RotatePassword.
type Rotation struct {
	Hosts int
	Warnings
}
