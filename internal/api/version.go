package api

// Version is the version of this binary, shown by client and daemon. It is a variable only so that the linker's -X flag can set it.
var Version = "0.1.0-dev"
