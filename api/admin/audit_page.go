package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// auditPageTimeout is the time after which a page of SearchAudit ends with the search's next report of progress.
const auditPageTimeout = 120 * time.Millisecond

// AuditPager divides a search of the audit log into pages, newest first.
type AuditPager struct {
	// Search is like Audit.Search. It must send only records that the caller may see, because a page token describes a record.
	Search func(context.Context, *adminv1.SearchAuditRequest, func(*adminv1.SearchAuditResponse) error) error
	// Timeout is the time after which a page may end although it is not full, unless the request has full_page.
	Timeout time.Duration
}

// auditPosition is the content of a page token. The search continues at a time, after the first records that have exactly that time.
type auditPosition struct {
	unixNano int64
	passed   uint64
}

func (p auditPosition) String() string { return fmt.Sprintf("%d-%d", p.unixNano, p.passed) }

var errPageEnded = errors.New("the page has ended")

// Page sends the page that starts at the request's page token. The last message has the next token, unless the search is complete.
// Without page_size and page_token, it sends the whole search.
func (p AuditPager) Page(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	token := q.GetPageToken()
	if q.GetPageSize() == 0 && token == "" {
		return p.Search(ctx, q, send)
	}
	size, err := pageSize(q.GetPageSize())
	if err != nil {
		return err
	}
	page := &auditPage{room: size, deadline: time.Now().Add(p.Timeout), mayEndEarly: !q.GetFullPage()}
	q = proto.CloneOf(q)
	q.NewestFirst, q.PageSize, q.PageToken = true, 0, ""
	if token != "" {
		_, err := fmt.Sscanf(token, "%d-%d", &page.start.unixNano, &page.start.passed)
		if err != nil || page.start.String() != token {
			return invalidField(metav1.Noun_NOUN_CURSOR, "page_token", "got %.80q, expected the token from the previous page", token)
		}
		until := time.Unix(0, page.start.unixNano).Add(time.Nanosecond)
		if !q.GetSince().AsTime().Before(until) { // a range that is relative to the current time has moved past the token
			return nil
		}
		if q.GetUntil() == nil || until.Before(q.GetUntil().AsTime()) {
			q.Until = timestamppb.New(until)
		}
	}
	err = p.Search(ctx, q, func(found *adminv1.SearchAuditResponse) error {
		out := page.take(found)
		if err := send(out); err != nil || out.GetNextPageToken() == "" {
			return err
		}
		return errPageEnded
	})
	if errors.Is(err, errPageEnded) {
		return nil
	}
	return err
}

type auditPage struct {
	// room is the number of records that still fit.
	room            int
	deadline        time.Time
	mayEndEarly     bool
	start, position auditPosition
}

// take returns the part of a message that belongs to the page, with a token if the page ends there.
func (p *auditPage) take(found *adminv1.SearchAuditResponse) *adminv1.SearchAuditResponse {
	out := &adminv1.SearchAuditResponse{Missing: found.GetMissing(), Losses: found.GetLosses()}
	for _, r := range found.GetRecords() {
		if at := r.GetTimestamp().AsTime().UnixNano(); at != p.position.unixNano {
			p.position = auditPosition{unixNano: at}
		}
		if p.room == 0 {
			out.NextPageToken = p.position.String()
			return out
		}
		p.position.passed++
		if p.position.unixNano != p.start.unixNano || p.position.passed > p.start.passed {
			out.Records = append(out.Records, r)
			p.room--
		}
	}
	out.SearchedSince = found.GetSearchedSince()
	timedOut := p.mayEndEarly && !time.Now().Before(p.deadline)
	if out.GetSearchedSince() != nil && (timedOut || p.room == 0) {
		out.NextPageToken = auditPosition{unixNano: out.GetSearchedSince().AsTime().UnixNano() - 1}.String()
	}
	return out
}
