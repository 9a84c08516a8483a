package api

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pires/go-proxyproto"
	"golang.org/x/sys/unix"
)

func TestOnlyLargeHTTP1BodiesAreCoalesced(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	socket, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	raw, err := socket.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	isCoalescing := func() bool {
		var lowWater int
		raw.Control(func(fd uintptr) { lowWater, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT) })
		return lowWater > 1
	}
	ctx := withConn(t.Context(), &limitedConn{Conn: &trustedConn{Conn: proxyproto.NewConn(socket)}})
	for _, c := range []struct {
		protocol, size int
		want           bool
	}{{1, 4 << 20, true}, {1, 4 << 10, false}, {2, 4 << 20, false}} {
		r := httptest.NewRequestWithContext(ctx, http.MethodPatch, "/", bytes.NewReader(make([]byte, c.size)))
		r.ProtoMajor = c.protocol
		body := coalescedBody(r)
		body.Read(make([]byte, 1))
		if got := isCoalescing(); got != c.want {
			t.Errorf("%+v: coalescing is %t", c, got)
		}
		if _, err := io.Copy(io.Discard, body); err != nil || isCoalescing() {
			t.Errorf("%+v: the connection cannot be reused after the body: %v", c, err)
		}
	}
}
