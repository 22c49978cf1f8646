// Package fileutil holds the small file operations that the command line, a launch and the set-up of engines share.
//
// Replace and Create are atomic: other processes see the whole file or none of it. The functions share no state.
package fileutil
