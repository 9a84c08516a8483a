package audit

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// With TCP_USER_TIMEOUT, the kernel discards the queued lines if a busy server does not read for that time. See tcp(7).
func TestSyslogKeepsQueuedLinesForABusyServer(t *testing.T) {
	server := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer server.Close()
	sink := must(NewSyslog("tcp://"+server.Addr().String(), "node1", nil))
	defer sink.Close()
	check(sink.Send(t.Context(), []byte(`{"timestamp":"2026-01-01T12:00:00.000000Z"}`)))
	raw := must(sink.conn.(*net.TCPConn).SyscallConn())
	check(raw.Control(func(fd uintptr) {
		if got := must(unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)); got != 0 {
			t.Errorf("TCP_USER_TIMEOUT = %d, want 0", got)
		}
	}))
}
