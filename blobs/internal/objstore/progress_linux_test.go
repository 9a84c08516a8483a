package objstore

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

func TestADrainingSendBufferIsProgress(t *testing.T) {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	check(err)
	defer near.Close()
	far, err := listener.Accept()
	check(err)
	defer far.Close()
	written := 0
	for outbound.Queued(near) < 128<<10 {
		n, err := near.Write(make([]byte, 4096))
		check(err)
		written += n
	}
	synctest.Test(t, func(t *testing.T) {
		var watcher sync.WaitGroup
		done, reports := make(chan struct{}), 0
		watcher.Go(func() { watchSocket(near, done, func() { reports++ }) })
		time.Sleep(time.Minute)
		_, err := io.CopyN(io.Discard, far, int64(written))
		time.Sleep(time.Minute)
		close(done)
		watcher.Wait()
		if err != nil || reports == 0 || reports > 30 {
			t.Errorf("got %d reports and %v, want reports only while the buffer drains", reports, err)
		}
	})
}
