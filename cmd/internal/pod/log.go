package pod

import (
	"log/slog"
	"os"
	"syscall"
)

// openContainerLog returns a logger that writes to the standard error of the container's main process, which `kubectl logs`
// shows. The logger discards everything unless that process is another instance of this program.
func openContainerLog() (log *slog.Logger, closeLog func()) {
	discard := slog.New(slog.DiscardHandler)
	self, selfErr := os.Stat("/proc/self/exe")
	first, firstErr := os.Stat("/proc/1/exe")
	if selfErr != nil || firstErr != nil || !os.SameFile(self, first) || os.Getpid() == 1 {
		return discard, func() {}
	}
	fd, err := syscall.Open("/proc/1/fd/2", syscall.O_WRONLY|syscall.O_APPEND|syscall.O_NONBLOCK, 0)
	if err != nil {
		return discard, func() {}
	}
	return slog.New(slog.NewJSONHandler(nonblocking(fd), nil)), func() { _ = syscall.Close(fd) }
}

// nonblocking is a file descriptor whose writes fail while its pipe is full. An os.File would wait, and delay the hook.
type nonblocking int

func (fd nonblocking) Write(line []byte) (int, error) {
	n, err := syscall.Write(int(fd), line)
	return max(n, 0), err
}
