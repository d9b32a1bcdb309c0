package receiveloop

import (
	"errors"
	"slices"
)

// permanent is written only while package broker is initialized.
var permanent []error

// NewPermanent returns a sentinel error that [IsPermanent] recognizes. It is only for the
// declarations of package broker.
func NewPermanent(text string) error {
	err := errors.New(text)
	permanent = append(permanent, err)
	return err
}

// IsPermanent reports whether repeating the call that returned err is useless. Such an error of
// Receive ends a loop.
func IsPermanent(err error) bool {
	return slices.ContainsFunc(permanent, func(kind error) bool { return errors.Is(err, kind) })
}
