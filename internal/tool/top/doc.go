// Package top is the model of `weave top`. It turns surveys and keys into the lines of a screen, and does no input or output itself.
//
// A view is one table: containers, links, hosts, clients or problems. An order sorts it. The filter keeps the rows that contain all its
// words. The cursor stays on its row when rows move, once the user has moved it.
//
// All texts of a survey come from containers and other hosts. They are escaped before they are measured, so no line contains a control
// character other than this package's own colours.
//
// A Model belongs to one goroutine.
package top
