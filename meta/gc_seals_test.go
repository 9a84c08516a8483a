package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// GC-11
func TestNoNewKeyOfASealedAttemptIsRecorded(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 11}`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, `seal_batch {batch: "ab" through: 1}`)
	l.do(`raise_version {version: 12}`)
	l.expect(metav1.Kind_KIND_INVALID, `seal_batch {through: 1}`, `seal_batch {batch: "ab" running: 1}`)
	l.do(`seal_batch {batch: "ab" through: 3 running: 2}`)
	l.do(`seal_batch {batch: "ab" through: 3 running: [1, 2]}`) // delayed
	var epoch string
	l.view(func(v *View) { epoch = v.system.GetEpoch() })
	uploads := 0
	commit := func(batch string, number uint64) string {
		uploads++
		id := fmt.Sprintf("%032d", uploads)
		l.do(fmt.Sprintf(`open_copies {id: %q store: "main"}`, id))
		key := epoch + "/" + id + "/" + AttemptPrefix(batch, number) + "0f.1"
		return fmt.Sprintf(`commit_copies {id: %q blobs {digest: "\x%02x%s" key: %q}}`, id, SHA256, id, key)
	}
	l.expect(metav1.Kind_KIND_CONFLICT, commit("ab", 1), commit("ab", 3))
	l.do(commit("ab", 2))
	l.do(commit("ab", 4))
	l.do(commit("cd", 1))
}

func TestTheOldestSealsAreDropped(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 12}`)
	for i := range maxSeals + 1 {
		l.at(1<<61+int64(i), fmt.Sprintf(`seal_batch {batch: "%d" through: 1}`, i))
	}
	l.view(func(v *View) {
		if n := len(rowsOf(v, rangeSeal)); n != maxSeals || v.seal("0") != nil {
			t.Errorf("got %d rows, want the newest %d", n, maxSeals)
		}
	})
}
