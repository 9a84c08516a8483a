package cache

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

// BenchmarkHotRead sends a cached layer to a loopback socket and compares that with sendfile of an unverified file. The
// times include the receiver's work.
//
//test:bench
func BenchmarkHotRead(b *testing.B) {
	const size = 64 << 20
	s := newSource(1, size)
	c, err := New(Config{Dir: b.TempDir(), Size: 4 * size})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = c.Run(ctx) })
	send := func(w io.Writer) error {
		in, err := c.Open(ctx, s.layer(), 0, size)
		if err != nil {
			return err
		}
		defer in.Close()
		for checked := in.(blobs.Checked); err == nil; {
			if err = checked.Ready(); err == nil {
				_, err = checked.Send(w)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
	for c.Figures().Hits == 0 || c.Figures().Fills > 0 {
		if err := send(io.Discard); err != nil || c.Figures().Failing {
			b.Fatal("the layer is not cached: ", err)
		}
		runtime.Gosched()
	}
	file := filepath.Join(b.TempDir(), "plain")
	if err := os.WriteFile(file, s.content, 0o600); err != nil {
		b.Fatal(err)
	}
	conn := discardConn(b)
	for _, way := range []struct {
		name string
		send func() error
	}{
		{"cache", func() error { return send(conn) }},
		{"unchecked file", func() error {
			f, err := os.Open(file)
			if err != nil {
				return err
			}
			defer f.Close()
			_, err = io.Copy(conn, f)
			return err
		}},
	} {
		b.Run(way.name, func(b *testing.B) {
			b.SetBytes(size)
			b.ReportAllocs()
			for b.Loop() {
				if err := way.send(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// discardConn returns a connection whose peer discards all data.
func discardConn(b *testing.B) net.Conn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	other, err := l.Accept()
	if err != nil {
		b.Fatal(err)
	}
	var taking sync.WaitGroup
	taking.Go(func() {
		defer other.Close()
		for p := make([]byte, 256<<10); ; {
			if _, err := other.Read(p); err != nil {
				return
			}
		}
	})
	b.Cleanup(func() { conn.Close(); taking.Wait() })
	return conn
}
