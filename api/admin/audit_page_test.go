package admin

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

func TestASlowAuditSearchEndsItsPagesEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pager := AuditPager{Timeout: 2 * time.Minute}
		// The search takes a minute for each second of the log.
		pager.Search = func(_ context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) (err error) {
			for second := q.GetUntil().AsTime().Add(-1).Unix(); second > 0 && err == nil; second-- {
				time.Sleep(time.Minute)
				res := &adminv1.SearchAuditResponse{SearchedSince: &timestamppb.Timestamp{Seconds: second}}
				for _, name := range map[int64]string{7: "a", 4: "bcdef", 2: "g"}[second] {
					res.Records = append(res.Records, &auditv1.Record{Timestamp: res.GetSearchedSince(), Subject: string(name)})
				}
				err = send(res)
			}
			return err
		}
		q, got := &adminv1.SearchAuditRequest{PageSize: 2, Until: &timestamppb.Timestamp{Seconds: 9}}, ""
		for more := true; more && len(got) < 50; more = q.GetPageToken() != "" {
			next := ""
			err := pager.Page(t.Context(), q, func(res *adminv1.SearchAuditResponse) error {
				for _, r := range res.GetRecords() {
					got += r.GetSubject()
				}
				next = res.GetNextPageToken()
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			q.PageToken, got = next, got+"|"
		}
		if want := "a||bc|de|f|g||"; got != want {
			t.Errorf("got the pages %s, expected %s", got, want)
		}
	})
}

func TestAuditPagesCountOnlyVisibleRecords(t *testing.T) {
	f := newAccessFixture(t)
	f.want("auditor", "SearchAudit", "{'pageSize':2}", "hidden/app", "!pay/later", "nextPageToken")
	f.want("clerk", "SearchAudit", "{'pageSize':2}", "pay/api", "pay/later", "!nextPageToken")
	f.want("clerk", "SearchAudit", "{'pageSize':-1}", "invalid_argument")
	for _, token := range []string{"x", "1", "1-2x", "1--2", "99999999999999999999-0"} {
		f.want("clerk", "SearchAudit", fmt.Sprintf("{'pageToken':'%s'}", token), "invalid_argument", "page_token")
	}
}
