package cli

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// generateAuditLog appends n records, oldest first, to the stream "pulls", "requests" or "changes" in the directory of a node that
// has stopped cleanly or never run. record may reuse its result. The last change is the node's event cursor, so changes need
// revision 0, increasing steps, and an empty stream.
func generateAuditLog(dir, stream string, n int, record func(i int) *audit.Record) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	j, err := journal.Open(journal.Config{
		Dir: dir, Stream: stream, TimeOf: func([]byte) time.Time { return time.Now() }, Clock: func() time.Duration { return 0 },
	})
	if err != nil {
		return err
	}
	entries := make([]journal.Entry, 0, 1000)
	for i := 0; i < n && err == nil; i++ {
		r := record(i)
		entries = append(entries, journal.Entry{Time: r.GetTimestamp().AsTime(), Object: audit.JSON.Encode(r)})
		if len(entries) == cap(entries) || i == n-1 {
			_, err = j.Append(entries...)
			entries = entries[:0]
		}
	}
	return errors.Join(err, j.Seal(0))
}

func TestAuditPagesHaveEveryRecordOfTheFilesOnce(t *testing.T) {
	const records, step = 60_000, 1000
	dir, start := t.TempDir(), time.Now()
	err := generateAuditLog(dir, "pulls", records, func(i int) *audit.Record {
		at := start.Add(time.Duration(i/(3*step)) * time.Second)
		return &audit.Record{Timestamp: timestamppb.New(at), Action: "manifest.pull", User: fmt.Sprint("u", i%step), Revision: uint64(i)}
	})
	files, openErr := audit.ReadFolder(t.Context(), dir)
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	pager, q := admin.AuditPager{Search: files.Search}, &adminv1.SearchAuditRequest{User: "u0", PageSize: 20}
	previous := uint64(records)
	for more := true; more && err == nil; more = q.GetPageToken() != "" {
		err = pager.Page(t.Context(), q, func(res *adminv1.SearchAuditResponse) error {
			for _, r := range res.GetRecords() {
				if r.GetRevision() != previous-step {
					return fmt.Errorf("the next record is %d", r.GetRevision())
				}
				previous = r.GetRevision()
			}
			q.PageToken = res.GetNextPageToken()
			return nil
		})
	}
	if err != nil || previous != 0 {
		t.Errorf("the pages end with record %d: %v", previous, err)
	}
}
