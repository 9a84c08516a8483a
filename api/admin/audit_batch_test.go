package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// chunkedAuditLog sends visible records in messages of a fixed size, the first with a loss. A hidden record precedes them if the
// search is for the tag "secret".
type chunkedAuditLog struct {
	fakeAuditLog
	visible, size int
}

func (l *chunkedAuditLog) Search(_ context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	var records []*auditv1.Record
	if q.GetTag() == "secret" {
		records = append(records, &auditv1.Record{Repository: "hidden/app"})
	}
	for i := range l.visible {
		records = append(records, &auditv1.Record{Repository: "pay/api", Subject: fmt.Sprint(i), Timestamp: &timestamppb.Timestamp{Seconds: 1 << 32}})
	}
	var losses []string
	if l.visible > 0 {
		losses = []string{"a gap"}
	}
	for chunk := range slices.Chunk(records, l.size) {
		if err := send(&adminv1.SearchAuditResponse{Records: chunk, Losses: losses}); err != nil {
			return err
		}
		losses = nil
	}
	return nil
}

func TestAuditMessagesDoNotRevealHiddenMatches(t *testing.T) {
	for _, visible := range []int{0, 10, 2*auditBatchRecords + 1} {
		f := newAccessFixture(t)
		f.serve(func(c *Config) { c.Audit = &chunkedAuditLog{visible: visible, size: 10} })
		f.want("auditor", "SearchAudit", "{'tag':'secret'}", "hidden/app")
		synctest.Test(t, func(t *testing.T) {
			hidden := f.call("clerk", "SearchAudit", "{'tag':'secret'}")
			absent := f.call("clerk", "SearchAudit", "{'tag':'absent'}")
			if hidden != absent || strings.Count(hidden, "pay/api") != visible {
				t.Errorf("with %d visible records, got %q for a hidden tag, and %q for an absent tag", visible, hidden, absent)
			}
		})
	}
}

func TestAFullAuditPageReportsLosses(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Audit = &chunkedAuditLog{visible: auditBatchRecords, size: auditBatchRecords} })
	f.want("clerk", "SearchAudit", "{'pageSize':2}", "losses", "nextPageToken")
}

func TestHeldAuditRecordsAreSentAfterADelayOrWithProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		batcher := &auditBatcher{sent: time.Now(), send: func(out *adminv1.SearchAuditResponse) error {
			sizes = append(sizes, len(out.GetRecords()))
			return nil
		}}
		add := func(after time.Duration, records int, progress *timestamppb.Timestamp) {
			time.Sleep(after)
			if err := batcher.add(&adminv1.SearchAuditResponse{Records: make([]*auditv1.Record, records), SearchedSince: progress}); err != nil {
				t.Fatal(err)
			}
		}
		add(0, 1, nil)
		add(0, 2, timestamppb.Now())
		add(0, 4, nil)
		add(auditBatchDelay, 0, nil)
		add(auditBatchDelay, 0, nil)
		add(auditKeepAlive, 0, nil)
		if want := []int{3, 4, 0}; !slices.Equal(sizes, want) {
			t.Errorf("got messages with %v records, expected %v", sizes, want)
		}
	})
}
