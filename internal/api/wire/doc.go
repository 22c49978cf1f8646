// Package wire defines how the operations of package api travel over HTTP. The server and the client share it.
//
// A request whose fields have form tags is a form: in the query of GET and DELETE, and in the body otherwise. A parameter with the name of
// a wildcard in the route is in the path instead. Any other request is JSON in the body. A tag is a name and at most one option:
//
//	once      the parameter must be given exactly once
//	required  a missing parameter is parsed as an empty text
//	loose     a bool is true for "true", and false for any other text
//	present   a bool is true if the parameter is there at all
//
// A field is a string, a bool, an unsigned integer, a time.Duration, a flag.Value or an encoding.TextUnmarshaler, or a pointer to one or a
// slice of them. Zero values are left out.
//
// A caller that accepts [TypeReply] gets the reply as JSON. Other callers get the route's own form, which is often text.
// An error is a status and a text, and warnings are headers.
//
// All functions are safe for concurrent use.
package wire
