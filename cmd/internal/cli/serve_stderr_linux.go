package cli

import (
	"os"

	"golang.org/x/sys/unix"
)

// crashBytes is how much a pipe shall hold of what a process says when it crashes: more than that may be cut.
const crashPipeSize = 1 << 20

// apart lets the log alone wait for who reads standard error, through the stream that it answers. All else that writes there
// does so by itself: the Go runtime, which would not end the process after a panic before that was read, libraries, and
// programs that they start. For them a pipe becomes one that does not block. That is ours alone: other processes that write to
// the pipe notice nothing. Nothing changes where it cannot be opened anew, as a socket cannot.
func detachStderr(stderr *os.File) *os.File {
	info, err := stderr.Stat()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return stderr
	}
	own, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return stderr
	}
	defer func() { _ = unix.Close(own) }() // standard error is a copy of it
	kept, err := unix.FcntlInt(2, unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return stderr
	}
	_, _ = unix.FcntlInt(uintptr(own), unix.F_SETPIPE_SZ, crashPipeSize) // refused, it holds 64 KiB
	if err := unix.Dup3(own, 2, 0); err != nil {
		_ = unix.Close(kept)
		return stderr
	}
	return os.NewFile(uintptr(kept), stderr.Name())
}
