//go:build !linux

package outbound

import "syscall"

// setAckTimeout does nothing, because TCP_USER_TIMEOUT is specific to Linux.
func setAckTimeout(_, _ string, _ syscall.RawConn) error { return nil }
