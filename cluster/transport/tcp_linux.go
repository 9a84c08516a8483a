package transport

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// tcpAcked reports whether the remote host has acknowledged all data sent on c, or any data within the given time. The
// remote kernel sends acknowledgements even if the peer's process is busy or stopped.
func tcpAcked(c net.Conn, within time.Duration) bool {
	s, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	var info *unix.TCPInfo
	var sockoptErr error
	readInfo := func(fd uintptr) { info, sockoptErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }
	if err := raw.Control(readInfo); err != nil || sockoptErr != nil {
		return false
	}
	return info.Unacked == 0 || time.Duration(info.Last_ack_recv)*time.Millisecond < within
}
