package cache

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// flush starts writeback of f from start to end, and waits for the writeback of the earlier bytes. Unlike fsync, it does
// not commit the journal or flush the device's cache, so it does not delay other writers.
func flush(f *os.File, start, end int64) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := conn.Control(func(fd uintptr) {
		if end > start { // a length of 0 would mean "to the end of the file"
			err = unix.SyncFileRange(int(fd), start, end-start, unix.SYNC_FILE_RANGE_WRITE)
		}
		if err == nil && start > 0 {
			err = unix.SyncFileRange(int(fd), 0, start, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
		}
	})
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) { // blocked by a sandbox
		err = nil
	}
	return errors.Join(controlErr, os.NewSyscallError("sync_file_range", err))
}
