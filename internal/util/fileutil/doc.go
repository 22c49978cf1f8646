// Package fileutil holds the small file operations that the command line, a launch and the set-up of engines share.
//
// Replace and Create are atomic: other processes see the whole file or none of it. WritePrivate is for paths that the user names.
// The functions share no state.
package fileutil
