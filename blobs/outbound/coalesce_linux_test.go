package outbound

import (
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestCoalescingEndsBeforeItCanBlockAConnection(t *testing.T) {
	const length = 4*lowWater + 1
	for name, use := range map[string]func(body io.ReadCloser, server net.Conn) error{
		"closed early": func(body io.ReadCloser, _ net.Conn) error { return body.Close() },
		"read in one buffer": func(body io.ReadCloser, server net.Conn) error {
			go server.Write(make([]byte, length))
			_, err := io.ReadFull(body, make([]byte, length))
			return err
		},
		"slow server": func(body io.ReadCloser, server net.Conn) error {
			// Only a read that is already waiting depends on the low-water mark.
			defer time.AfterFunc(2*coalesceTimeout, func() { server.Write([]byte{1}) }).Stop()
			defer body.Close()
			_, err := body.Read(make([]byte, 1))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := connectedPair(t)
			client.SetDeadline(time.Now().Add(time.Minute))
			check := func(want int) {
				t.Helper()
				rawConn(client).Control(func(fd uintptr) {
					if got, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT); got != want {
						t.Errorf("the low-water mark is %d, want %d: %v", got, want, err)
					}
				})
			}
			Coalesce(client, lowWater, client)
			check(1)
			body := Coalesce(io.NopCloser(client), length, client)
			check(lowWater)
			if err := use(body, server); err != nil {
				t.Error(err)
			}
			check(1)
		})
	}
}

func connectedPair(t *testing.T) (client, server net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err = Dial(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}
