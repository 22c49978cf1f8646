package api

// Version is the number of this release. It is the same however the program was built, and scripts/version.sh reads it from this line.
// It is a variable only so that the linker's -X flag can set it.
var Version = "0.7.0"
