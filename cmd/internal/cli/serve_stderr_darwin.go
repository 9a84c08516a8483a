package cli

import "os"

// detachStderr changes nothing here: this system does not open a pipe anew.
func detachStderr(stderr *os.File) *os.File { return stderr }
