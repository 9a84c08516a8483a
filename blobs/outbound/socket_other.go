//go:build !linux

package outbound

import (
	"syscall"
	"time"
)

// setAckTimeout does nothing, because TCP_USER_TIMEOUT is specific to Linux.
func setAckTimeout(_, _ string, _ syscall.RawConn) error { return nil }

// readAckDelay returns 0, because TCP_INFO is specific to Linux.
func readAckDelay(syscall.RawConn) time.Duration { return 0 }

func setLowWater(syscall.RawConn, int) {}

func readQueued(syscall.RawConn) int { return 0 }
