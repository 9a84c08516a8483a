package transport

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

func TestASnapshotIsThrottledOnlyAtFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, snapshotRate/10)
		// throttled returns the delay that the limit adds to a transfer whose first data takes the given time to send.
		throttled := func(stall time.Duration) time.Duration {
			resume := time.Now().Add(stall)
			request := &raft.InstallSnapshotRequest{Size: int64(len(data))}
			err := sendSnapshot(request, bytes.NewReader(data), func(f *raftv1.SnapshotFrame) error {
				if len(f.GetData()) > 0 {
					time.Sleep(time.Until(resume))
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return time.Since(resume)
		}
		if got := throttled(0); got < 90*time.Millisecond || got > 100*time.Millisecond {
			t.Errorf("the data of a tenth of a second took %v", got)
		}
		if got := throttled(maxSnapshotThrottle); got != 0 {
			t.Errorf("a long transfer was delayed by %v more", got)
		}
	})
}
