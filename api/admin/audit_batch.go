package admin

import (
	"time"

	"google.golang.org/protobuf/proto"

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
	held []*auditv1.Record
	sent time.Time
}

// add sends all full messages. It holds the remaining records, unless a message is due or found has other content.
func (b *auditBatcher) add(found *adminv1.SearchAuditResponse) error {
	b.held = append(b.held, found.GetRecords()...)
	found.Records = nil
	for len(b.held) >= auditBatchRecords {
		full := &adminv1.SearchAuditResponse{Records: b.held[:auditBatchRecords:auditBatchRecords]}
		b.held = b.held[auditBatchRecords:]
		b.sent = time.Now()
		if err := b.send(full); err != nil {
			return err
		}
	}
	delay := auditKeepAlive
	if len(b.held) > 0 {
		delay = auditBatchDelay
	}
	if proto.Size(found) == 0 && time.Since(b.sent) < delay {
		return nil
	}
	return b.flush(found)
}

// flush sends a message, with the held records before its own.
func (b *auditBatcher) flush(out *adminv1.SearchAuditResponse) error {
	out.Records = append(b.held, out.GetRecords()...)
	b.held = nil
	b.sent = time.Now()
	return b.send(out)
}
