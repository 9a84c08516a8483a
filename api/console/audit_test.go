package console

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

func seedAudit(d *actionFixture, project, text string) {
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", User: text, Repository: project + "/app", Subject: text, Outcome: "refused", Reason: text})
}

// memoryAudit searches the records that a test has added, by time, repository and outcome. The real audit log needs a
// cluster; chaos/browser tests the page with it.
type memoryAudit struct {
	admin.Audit
	mu      sync.Mutex
	records []*auditv1.Record
	missing []string
	// slowSince, if set, is the time that a search from the newest record does not get past.
	slowSince *timestamppb.Timestamp
	// rejected counts the failed calls that the API has recorded. Search does not return them.
	rejected atomic.Int64
}

func (a *memoryAudit) Record(r *auditv1.Record) {
	if r.GetOutcome() != "accepted" {
		a.rejected.Add(1)
	}
}

func (a *memoryAudit) add(at time.Time, r *auditv1.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r.Timestamp = timestamppb.New(at)
	a.records = append(a.records, r)
}

func (a *memoryAudit) Search(_ context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.slowSince != nil && q.GetUntil() == nil {
		for { // until the page ends
			if err := send(&adminv1.SearchAuditResponse{SearchedSince: a.slowSince}); err != nil {
				return err
			}
		}
	}
	inOrder := slices.All(a.records)
	if q.GetNewestFirst() {
		inOrder = slices.Backward(a.records)
	}
	for _, r := range inOrder {
		at := r.GetTimestamp().AsTime()
		switch {
		case at.Before(q.GetSince().AsTime()), q.GetUntil() != nil && !at.Before(q.GetUntil().AsTime()):
		case q.GetRepository() != "" && !policy.Covers([]string{q.GetRepository()}, r.GetRepository()), q.GetOutcome() != "" && q.GetOutcome() != r.GetOutcome():
		default:
			if err := send(&adminv1.SearchAuditResponse{Records: []*auditv1.Record{proto.CloneOf(r)}, Missing: a.missing}); err != nil {
				return err
			}
		}
	}
	return nil
}

func TestAuditLogPagesThroughRecordsWithEqualTimes(t *testing.T) {
	d := newActionFixture(t)
	start := time.Now().Add(-time.Hour)
	var want, got []int
	for i := range 3*listRows + 1 {
		at := start.Add(time.Duration(i/(listRows+20)) * time.Second)
		d.audit.add(at, &auditv1.Record{Action: "tag.delete", Repository: "shop/app", Tags: []string{fmt.Sprint("n", i)}, Outcome: "accepted"})
		want = slices.Insert(want, 0, i)
	}
	for next := "/ui/projects/shop/audit"; next != "" && len(got) <= len(want); {
		p := d.get(next)
		for _, m := range regexp.MustCompile(`shop/app:n(\d+)`).FindAllStringSubmatch(p.body, -1) {
			n, _ := strconv.Atoi(m[1])
			got = append(got, n)
		}
		next = p.linkOf("Next")
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the records %v", got)
	}
}

func TestAnUnfinishedAuditSearchCanBeContinued(t *testing.T) {
	d := newActionFixture(t)
	d.audit.slowSince = timestamppb.New(time.Now().Add(-time.Hour))
	d.audit.missing = []string{"an older file is damaged"}
	d.audit.add(time.Now().Add(-2*time.Hour), &auditv1.Record{Action: "tag.push", Repository: "shop/old", Outcome: "accepted"})
	first := d.get("/ui/projects/shop/audit")
	first.has("The search is not complete", "Export even with gaps")
	if strings.Contains(first.text(), "No matching records") {
		t.Error("an unfinished search claims that nothing matches")
	}
	d.click(first, "Continue search").has("shop/old", "may be incomplete")
}

func TestAuditLogFilters(t *testing.T) {
	d := newActionFixture(t)
	old := time.Now().UTC().AddDate(0, 0, -3)
	d.audit.missing = []string{"node b did not respond"}
	d.audit.add(old, &auditv1.Record{Action: "tag.push", Repository: "shop/old", Outcome: "accepted"})
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", User: "robot:ci", Repository: "shop/app", Tags: []string{"v1"}, Outcome: "refused", Reason: "the tag is protected"})
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: "shop/web", Outcome: "accepted"})
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: "bank/core", Outcome: "refused"})
	tab := d.logIn("root").get("/ui/projects/shop/audit")
	tab.has("robot:ci Tag push shop/app:v1 Denied the tag is protected", "may be incomplete: node b did not respond")
	for want, filter := range map[string][]string{
		"[shop/web shop/app]": {"repository", ""}, "[shop/app]": {"outcome", "refused"}, "[shop/web]": {"repository", "web"}, "[]": {"repository", "bank/core"},
		"[shop/old]": {"until", old.Format(time.DateOnly)}, "[shop/web shop/app shop/old]": {"repository", "shop/*", "period", "168h"},
	} {
		if got := regexp.MustCompile(`(shop|bank)/\w+`).FindAllString(d.submit(tab.form("filter", filter...)).text(), -1); fmt.Sprint(got) != want {
			t.Errorf("%v: got %v, expected %s", filter, got, want)
		}
	}
	d.submit(tab.form("filter", "until", "yesterday")).has("Enter the date")
	d.get("/ui/admin/audit").has("bank/core", "shop/app")
	d.logIn("ben").get(tab.url).wantStatus(http.StatusForbidden)
}
