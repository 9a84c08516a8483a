package agent

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestABatchIsOneWriteAndClosesTheConnectionIfItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, child := net.Pipe()
		conn := &batchConn{Conn: parent}
		send := func() error {
			conn.Write([]byte("a"))
			conn.Write([]byte("b"))
			return nil
		}
		go conn.batch(send)
		if n, err := child.Read(make([]byte, 3)); n != 2 {
			t.Fatalf("got %d bytes: %v", n, err)
		}
		synctest.Wait()
		conn.SetWriteDeadline(time.Now().Add(sendTimeout))
		if err := conn.batch(send); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("with a child that does not read: got %v", err)
		}
		if _, err := child.Read(make([]byte, 3)); !errors.Is(err, io.EOF) {
			t.Errorf("after the timeout: got %v", err)
		}
	})
}
