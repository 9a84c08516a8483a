package outbound

import (
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDialLimitsRetransmissions(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := Dial(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var milliseconds int
	controlErr := raw.Control(func(fd uintptr) { milliseconds, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) })
	if err := errors.Join(err, controlErr); err != nil || milliseconds != 25_000 {
		t.Errorf("TCP_USER_TIMEOUT = %d, %v, want 25000", milliseconds, err)
	}
}
