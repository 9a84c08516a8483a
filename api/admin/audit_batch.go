package admin

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

const (
	// auditBatchRecords is the size of a full message.
	auditBatchRecords = 64
	// auditBatchDelay and auditKeepAlive are the times without messages after which a partial and an empty message are sent.
	auditBatchDelay, auditKeepAlive = 100 * time.Millisecond, 2 * time.Second
)

// auditBatcher regroups the records of a search from which hidden records were removed. The number and the sizes of the original
// messages would reveal whether a hidden record matches the filters.
type auditBatcher struct {
	send func(*adminv1.SearchAuditResponse) error
	sent time.Time
	// The fields below have not been sent yet.
	records         []*auditv1.Record
	missing, losses []string
}

// add sends all full messages. It holds the rest, unless a message is due or found reports progress.
func (b *auditBatcher) add(found *adminv1.SearchAuditResponse) error {
	b.hold(found)
	for len(b.records) >= auditBatchRecords {
		if err := b.sendHeld(auditBatchRecords, nil); err != nil {
			return err
		}
	}
	delay := auditBatchDelay
	if b.isEmpty() {
		delay = auditKeepAlive
	}
	if found.GetSearchedSince() == nil && time.Since(b.sent) < delay {
		return nil
	}
	return b.sendHeld(len(b.records), found.GetSearchedSince())
}

// flush sends everything that is held, and found, in one message.
func (b *auditBatcher) flush(found *adminv1.SearchAuditResponse) error {
	b.hold(found)
	return b.sendHeld(len(b.records), found.GetSearchedSince())
}

// finish sends what is still held.
func (b *auditBatcher) finish() error {
	if b.isEmpty() {
		return nil
	}
	return b.sendHeld(len(b.records), nil)
}

func (b *auditBatcher) isEmpty() bool { return len(b.records)+len(b.missing)+len(b.losses) == 0 }

func (b *auditBatcher) hold(found *adminv1.SearchAuditResponse) {
	b.records = append(b.records, found.GetRecords()...)
	b.missing = slices.Compact(append(b.missing, found.GetMissing()...))
	b.losses = slices.Compact(append(b.losses, found.GetLosses()...))
}

// sendHeld sends the first n records. The message has all notices of gaps, because a page may end with it.
func (b *auditBatcher) sendHeld(n int, searchedSince *timestamppb.Timestamp) error {
	out := &adminv1.SearchAuditResponse{Records: b.records[:n:n], Missing: b.missing, Losses: b.losses, SearchedSince: searchedSince}
	b.records = b.records[n:]
	b.missing, b.losses = nil, nil
	b.sent = time.Now()
	return b.send(out)
}
