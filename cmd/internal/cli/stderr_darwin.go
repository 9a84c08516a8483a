package cli

import "os"

// apart changes nothing here: this system does not open a pipe anew.
func apart(stderr *os.File) *os.File { return stderr }
