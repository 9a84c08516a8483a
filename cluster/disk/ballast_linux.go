package disk

import (
	"errors"
	"os"
	"syscall"
)

// allocate reserves blocks for f without writing them. It retries when a signal interrupts it, as the Go runtime's own
// signals do.
func allocate(f *os.File, size int64) (err error) {
	for range 100 {
		if err = syscall.Fallocate(int(f.Fd()), 0, 0, size); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
	return err
}
