package cli

import (
	"os"

	"golang.org/x/sys/unix"
)

// crashPipeSize is the requested capacity of the pipe, in bytes. Crash output beyond this size may be lost.
const crashPipeSize = 1 << 20

// detachStderr makes file descriptor 2 non-blocking if it is a pipe, and returns a blocking copy for the log.
//
// The Go runtime, libraries and the programs that they start write directly to descriptor 2. If the reader has stalled, a
// blocking write would keep the process alive after a panic. The pipe is reopened, so other processes that write to it
// are not affected. If it cannot be reopened, or standard error is not a pipe, stderr is returned unchanged.
func detachStderr(stderr *os.File) *os.File {
	info, err := stderr.Stat()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return stderr
	}
	nonBlocking, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return stderr
	}
	defer func() { _ = unix.Close(nonBlocking) }() // descriptor 2 is a duplicate of it
	blocking, err := unix.FcntlInt(2, unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return stderr
	}
	_, _ = unix.FcntlInt(uintptr(nonBlocking), unix.F_SETPIPE_SZ, crashPipeSize) // on failure the capacity stays 64 KiB
	if err := unix.Dup3(nonBlocking, 2, 0); err != nil {
		_ = unix.Close(blocking)
		return stderr
	}
	return os.NewFile(uintptr(blocking), stderr.Name())
}
