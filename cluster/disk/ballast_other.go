//go:build !linux

package disk

import (
	"errors"
	"os"
)

// allocate is unsupported on this platform, so the caller writes the data.
func allocate(*os.File, int64) error { return errors.ErrUnsupported }
