package cache

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// flush starts writeback of f from begun to end, and waits for the writeback of the earlier bytes. Unlike fsync, it does
// not commit the journal or flush the device's cache, so it does not delay other writers.
func flush(f *os.File, begun, end int64) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	control := conn.Control(func(fd uintptr) {
		if end > begun { // a length of 0 would mean "to the end of the file"
			err = unix.SyncFileRange(int(fd), begun, end-begun, unix.SYNC_FILE_RANGE_WRITE)
		}
		if err == nil && begun > 0 {
			err = unix.SyncFileRange(int(fd), 0, begun, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
		}
	})
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) { // blocked by a sandbox
		err = nil
	}
	return errors.Join(control, os.NewSyscallError("sync_file_range", err))
}
