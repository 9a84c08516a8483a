package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestExpiryPassProcessesSeveralBatches verifies that one pass processes several batches. Otherwise expired rows would accumulate
// in a busy registry.
func TestExpiryPassProcessesSeveralBatches(t *testing.T) {
	const blobs, kept = 2*expiryBatch + 100, 50
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := kv.OpenMemory()
	must(err)
	defer func() { must(store.Close()) }()
	var now time.Duration
	ledger, err := meta.NewSolo(store, func() int64 { return int64(now) })
	must(err)
	defer func() { must(ledger.Close()) }()
	propose := func(c *metav1.Command) *metav1.Result {
		result, err := ledger.Propose(t.Context(), c)
		must(err)
		return result
	}
	for i := range blobs {
		id := fmt.Sprintf("%032x", i)
		d, err := meta.ParseDigest(fmt.Sprintf("sha256:%064x", i))
		must(err)
		opened := propose(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
			Repository: "app", Id: id, Algorithm: uint32(meta.SHA256), Store: "main"}}})
		propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
			Repository: "app", Id: id, Revision: opened.GetUpload().GetRevision(), Digest: d.Bytes(), Size: 1, Key: "solo/" + id + "/a"}}})
	}
	settings := meta.DefaultSettings()
	settings.EventCount, now = kept, 3*time.Duration(settings.GetUploadLifetime())
	must(ledger.Configure(t.Context(), settings))

	must((&expiryJob{id: "solo", ledger: ledger}).pass(t.Context()))

	v := ledger.State().View()
	defer v.Close()
	if uploads, _, err := v.Uploads("", expiryBatch); err != nil || len(uploads) != 0 {
		t.Errorf("%d uploads are left, expected none: %v", len(uploads), err)
	}
	if events, _, err := v.Events(meta.EventCursor{}, expiryBatch); err != nil || len(events) != kept {
		t.Errorf("%d events are left, expected %d: %v", len(events), kept, err)
	}
}
