package outbound

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// setAckTimeout limits retransmissions, which otherwise last 15 minutes and suspend keep-alive probes. See tcp(7).
func setAckTimeout(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		// UDP, Unix sockets and some sandboxes lack the option, and work without it.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	})
}
