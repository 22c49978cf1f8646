package api

// CheckJoin compares this host with the network of an invitation, and changes neither. It fails if a join would.
var CheckJoin = Op[JoinRequest, None]{Route: "POST /join/check"}

// JoinRequest is the request of CheckJoin.
type JoinRequest struct {
	Invitation string `form:"invitation"`
}
