package raftlog

import (
	"os"
	"syscall"
)

// syncData makes a file's bytes durable, and not the time of their writing, which would be a second write.
func syncData(f *os.File) error {
	return os.NewSyscallError("fdatasync "+f.Name(), syscall.Fdatasync(int(f.Fd())))
}
