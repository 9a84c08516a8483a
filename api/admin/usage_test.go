package admin

import (
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestUsageListsEachDayUntilToday(t *testing.T) {
	f := newTrashFixture(t)
	then := time.Now().UTC().Truncate(24 * time.Hour).Add(-3*24*time.Hour + 5*time.Hour)
	f.clock.Store(then.UnixNano())
	for repository, n := range map[string]int64{app: 7, "hidden/app": 2} {
		pulls := []*metav1.PullCount{{Repository: repository, Digest: f.put(t, repository, "u", nil, "").Bytes(), Count: n}}
		f.mustPropose(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: pulls}}})
	}
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_MeasureDay{MeasureDay: &metav1.MeasureDay{Number: meta.DayOf(then.UnixNano())}}})

	for project, pulls := range map[string]int{"pay": 7, "": 9} {
		res, err := adminv1connect.NewUsageServiceClient(f.http, "http://s").GetUsage(t.Context(), &adminv1.GetUsageRequest{Project: project})
		if f.must(err); len(res.GetDays()) != defaultUsageDays {
			t.Fatalf("got %d days", len(res.GetDays()))
		}
		for i, d := range res.GetDays() {
			want := fmt.Sprint(i == defaultUsageDays-1, 24, 0)
			if d.GetDate() == then.Format(time.DateOnly) {
				want, pulls = fmt.Sprint(true, 24, pulls), 0
			}
			if got := fmt.Sprint(d.GetMeasured(), len(d.GetPulls()), d.GetPulls()[5]); got != want {
				t.Errorf("%q on %s: got %s, expected %s", project, d.GetDate(), got, want)
			}
		}
		if pulls != 0 {
			t.Errorf("%q: %s is not in %v", project, then, res)
		}
	}
}

func TestUsageRejectsInvalidProjectAndDays(t *testing.T) {
	f := newAccessFixture(t)
	for _, project := range []string{"**", "pay/api", "pay/**", "Pay", `pay\u0000`} {
		f.want("root", "GetUsage", "{'project':'"+project+"'}", "invalid_argument", "before the first slash")
	}
	f.want("root", "GetUsage", "{'days':181}", "invalid_argument", "expected 1 to 180")
	f.want("root", "GetUsage", "{'days':-1}", "invalid_argument")
	f.want("dev", "GetUsage", "{'project':'pay','days':180}", "!largest")
}

func TestUsageOfDefaultProjectNeedsListOnAllRepositories(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "GetUsage", "{'project':'library'}", "'days':")
	f.want("socket", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':[{'name':'r','who':['user:dev'],'role':'viewer','repositories':['library/**']}]}}")
	f.want("dev", "GetUsage", "{'project':'library'}", "permission_denied", "without a slash")
}
