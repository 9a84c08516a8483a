package cli

import "os"

// detachStderr returns stderr unchanged, because macOS cannot reopen a pipe.
func detachStderr(stderr *os.File) *os.File { return stderr }
