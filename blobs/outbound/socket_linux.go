package outbound

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// setAckTimeout limits retransmissions, which otherwise last 15 minutes and suspend keep-alive probes. See tcp(7).
func setAckTimeout(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		// UDP, Unix sockets and some sandboxes lack the option, and work without it.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	})
}

// readAckDelay implements unacknowledgedFor. The probes of a full receive window do not count as retransmissions.
func readAckDelay(conn syscall.RawConn) (delay time.Duration) {
	_ = conn.Control(func(fd uintptr) { // The next write reports a closed connection.
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Retransmits > 0 {
			delay = time.Duration(info.Last_ack_recv) * time.Millisecond
		}
	})
	return delay
}

// readQueued implements Queued.
func readQueued(conn syscall.RawConn) (bytes int) {
	_ = conn.Control(func(fd uintptr) { // A closed connection has no queue.
		bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	})
	return bytes
}

// setLowWater sets how many bytes make a socket readable. Lowering it wakes a waiting reader since Linux 4.18. See socket(7).
func setLowWater(conn syscall.RawConn, bytes int) {
	_ = conn.Control(func(fd uintptr) { // The next read reports a closed connection.
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, bytes) // only an optimization
	})
}
