// Package directory decides which containers, hosts or clients a user's word stands for. All verbs use it.
//
// A word has the form NAME[.NETWORK][@HOST]. NAME is an address, or else the first of these that anything has:
//
//  1. a full ID
//  2. the name that an engine or a user gave a container
//  3. a registered name, with or without the domain; a client's name; Compose's PROJECT/SERVICE; a pod's NAMESPACE/NAME; a container's
//     name in other letter case
//  4. the first label of a longer registered name
//  5. a host's name or nickname
//  6. the start of an ID
//
// Commands that connect or change something leave out 4 and 5; see Directory.Exact.
//
// Names may contain dots and @, so a word is split only if nothing has all of it as a name.
//
// A Directory has one of two sources. Package members builds it from the endpoints that hosts replicate, without asking any host.
// FromSurvey builds it from the hosts' present answers, which also have MAC addresses and health.
//
// A Directory is immutable, and safe for concurrent use.
package directory
