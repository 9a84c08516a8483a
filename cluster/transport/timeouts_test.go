package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/test/bufconn"
)

// simulatedPair connects node-a to node-b in memory, so that they can run in simulated time. In real time, a timeout also
// expires when the machine does not schedule the test.
func simulatedPair(t *testing.T, sender, receiver func(*Config)) *Instance {
	t.Helper()
	t.Cleanup(func() { time.Sleep(time.Minute) }) // gRPC closes its connections in the background.
	book := newAddressBook()
	link := bufconn.Listen(64 << 10)
	startNode(t, book, "node-b", receiver, func(c *Config) { c.Listener = link })
	a := startNode(t, book, "node-a", sender, func(c *Config) {
		c.Listener = bufconn.Listen(1)
		c.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return link.DialContext(ctx) }
	})
	return a.Raft().Instance()
}

func oneSecondForSnapshots(c *Config) { c.SnapshotTimeout = time.Second }

func installFrames(from *Instance, frames int, data io.Reader) error {
	return from.InstallSnapshot("node-b", "node-b", snapshotRequest(frames*snapshotFrameSize), new(raft.InstallSnapshotResponse), data)
}

// trickle is a reader that returns data slowly, n times.
type trickle struct {
	data  []byte // generated in advance, because that is slow under the race detector
	n     int
	every time.Duration
}

func (s *trickle) Read(p []byte) (int, error) {
	if s.n == 0 {
		return 0, io.EOF
	}
	s.n--
	<-time.After(s.every)
	return copy(p, s.data), nil
}

func TestSnapshotTimesOutOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []byte
		from := simulatedPair(t, oneSecondForSnapshots, func(c *Config) {
			oneSecondForSnapshots(c)
			installer(&got)(c)
		})
		data := noise(snapshotFrameSize)
		slow := &trickle{data: data, n: 12, every: 900 * time.Millisecond}
		must(t, installFrames(from, 12, io.LimitReader(slow, 12*snapshotFrameSize)))
		if len(got) != 12*snapshotFrameSize {
			t.Errorf("%d bytes arrived", len(got))
		}

		stalled := &trickle{data: data, n: 2, every: 1100 * time.Millisecond}
		if err := installFrames(from, 2, io.LimitReader(stalled, 2*snapshotFrameSize)); err == nil {
			t.Error("a snapshot that stalled for longer than the timeout was installed")
		}
	})
}

func TestSnapshotToStalledReceiverTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var canceled atomic.Bool
		from := simulatedPair(t, oneSecondForSnapshots, func(c *Config) {
			c.Install = func(ctx context.Context, _ *raft.InstallSnapshotRequest, _ io.Reader) (*raft.InstallSnapshotResponse, error) {
				<-ctx.Done() // reads nothing
				canceled.Store(true)
				return nil, ctx.Err()
			}
		})
		began := time.Now()
		const fillWindow = 2 * requestWindow * time.Second / snapshotRate // the sender makes progress until then
		err := installFrames(from, 512, bytes.NewReader(make([]byte, 512*snapshotFrameSize)))
		if took := time.Since(began); !errors.Is(err, errStalled) || took < time.Second || took > time.Second+fillWindow {
			t.Errorf("got %v after %v, want a stall after 1s", err, took)
		}
		synctest.Wait()
		if !canceled.Load() {
			t.Error("the receiver's context was not canceled")
		}
	})
}
