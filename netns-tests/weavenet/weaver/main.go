// Weaver runs the stand-in for Weave Net's daemon. See package weavenet.
package main

import "weave.example/weave/netns-tests/weavenet"

func main() { weavenet.Main() }
