package config

import "errors"

// An OptionError is an error that options of launch have caused. The command line adds where each of them is from.
type OptionError struct {
	Options []string // without dashes
	Value   string   // if not empty, only this value of a repeated option is at fault
	Err     error
}

func (e *OptionError) Error() string { return e.Err.Error() }
func (e *OptionError) Unwrap() error { return e.Err }

// CausedBy wraps err in an OptionError. It returns err if that is nil or names its options already.
func CausedBy(err error, options ...string) error {
	if _, named := errors.AsType[*OptionError](err); named || err == nil {
		return err
	}
	return &OptionError{Options: options, Err: err}
}
