package outbound

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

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
	controlErr := raw.Control(func(fd uintptr) {
		milliseconds, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	})
	if err := errors.Join(err, controlErr); err != nil || milliseconds != 25_000 {
		t.Errorf("TCP_USER_TIMEOUT = %d, %v, want 25000", milliseconds, err)
	}
}

// Some kernels allow only root to attach a filter to a TCP socket.
//
//test:check
func TestDroppedPacketsOfAStreamAreDetected(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(err)
	defer listener.Close()
	conn, err := StreamDialer(time.Minute).DialContext(t.Context(), "tcp", listener.Addr().String())
	check(err)
	defer conn.Close()
	server, err := listener.AcceptTCP()
	check(err)
	defer server.Close()
	raw, err := server.SyscallConn()
	check(err)
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	check(raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
	}))
	check(err)
	if got := unacknowledgedFor(conn); got != 0 {
		t.Errorf("an idle connection is unacknowledged for %v", got)
	}
	_, err = conn.Write([]byte("line"))
	check(err)
	secure := tls.Client(conn, nil)
	deadline := time.Now().Add(time.Minute)
	for unacknowledgedFor(secure) == 0 {
		if time.Now().After(deadline) {
			t.Fatal("the retransmissions were not detected")
		}
	}
}
