// Package compare finds what a newcomer must give up so that nothing changes in the network that it joins. It is a pure core.
//
// The result depends on no clock and no version: in every conflict, the newcomer yields.
package compare
