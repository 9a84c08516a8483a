package audit

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// SearchPulls is Search for the successful manifest GETs in a time range. It reports only the losses that can affect those
// records, so that a caller that follows the log is not warned when old files are deleted.
func (t *Trail) SearchPulls(ctx context.Context, since, until time.Time, send func(*adminv1.SearchAuditResponse) error) error {
	q := &adminv1.SearchAuditRequest{
		Action:  "manifest.pull",
		Outcome: accepted,
		Since:   timestamppb.New(since),
		Until:   timestamppb.New(until),
	}
	return t.withReading(ctx, readOptions{since: q.GetSince()}, func(r *Reading) error {
		r.onlyPulls = true
		return r.Search(ctx, q, send)
	})
}

// affectsPulls reports whether the loss that a record in segment p describes may include pulls in the search's time range.
func (s *scan) affectsPulls(from *source, p part, r *Record) bool {
	switch {
	case !r.GetTimestamp().AsTime().Before(s.filter.until):
		return false
	case r.GetAction() == actionDrop:
		return p.Stream == pulls && s.filter.since.Before(from.partsOf(pulls)[0].From)
	case r.GetAction() == actionGap: // a crash is noted in the stream of requests
		return p.Stream != changes
	}
	return true
}

// isBeforeRange reports whether a line is older than the search's time range. It saves decoding the open segments again on
// every call of SearchPulls.
func (s *scan) isBeforeRange(line []byte) bool {
	at := timeOf(line)
	return !at.IsZero() && at.Before(s.filter.since)
}
