package raftlog

import (
	"os"
	"syscall"
)

// syncData syncs a file's data but not its modification time, which would need a second write.
func syncData(f *os.File) error {
	return os.NewSyscallError("fdatasync "+f.Name(), syscall.Fdatasync(int(f.Fd())))
}
