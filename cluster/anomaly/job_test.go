package anomaly

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var ci = client{"robot:ci", "s1", "10.1.2.3"}

func TestPullsBeforeTheStartAreLearnedAndNotReported(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.log.losses = []string{"an old crash"}
		f.log.add(ci.sweep(time.Now().Add(-3*day), 100, time.Second)...)
		f.log.add(ci.sweep(time.Now().Add(time.Minute), 300, time.Second)...)
		f.lead(time.Hour)
		f.wantAlerts()
		f.log.add(ci.sweep(time.Now(), 301, time.Second)...)
		f.lead(time.Hour)
		f.wantAlerts("breadth robot:ci")
	})
}

func TestCountsContinueAcrossLeadersAndAlertsAreNotRepeated(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.log.add(ci.pull(time.Now().Add(-70*day), "apps/r0"), client{"robot:cd", "s2", "10.1.0.1"}.pull(time.Now().Add(-10*day), "apps/r0"))
		f.log.add(ci.sweep(time.Now().Add(time.Minute), 50, time.Minute)...)
		f.log.add(client{"robot:cd", "s2", "192.0.2.1"}.pull(time.Now().Add(5*time.Minute), "apps/r0"))
		for range 30 {
			f.lead(4 * time.Minute)
		}
		f.wantAlerts("dormant robot:ci", "network robot:cd", "breadth robot:ci")
	})
}

// failingLedger fails the nth proposal. If applied is set, the command takes effect, as when only the response is lost.
type failingLedger struct {
	meta.Ledger
	n       int
	applied bool
}

func (l *failingLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.n--; l.n != 0 {
		return l.Ledger.Propose(ctx, c)
	}
	if l.applied {
		_, _ = l.Ledger.Propose(ctx, c)
	}
	return nil, errors.New("leadership lost")
}

func TestAFailedProposalNeitherRepeatsNorLosesAnAlert(t *testing.T) {
	const identities = 700 // several commands in one pass
	for n := 1; n <= 4; n++ {
		for _, applied := range []bool{false, true} {
			withFixture(t, func(f *fixture) {
				f.Rules.Decoys = []string{"decoys/**"}
				f.lead(time.Second)
				records := ci.sweep(time.Now(), identities, time.Second)
				for i, r := range records {
					r.User, r.Repository = fmt.Sprintf("user:u%d", identities-i), "decoys/a"
				}
				f.log.add(records...)
				time.Sleep(3 * time.Hour) // no leader
				failing := f.Config
				failing.Ledger = &failingLedger{f.Ledger, n, applied}
				if err := New(failing).Run(f.Context()); err == nil {
					f.Fatal("the job ignored a failed proposal")
				}
				f.lead(5 * time.Minute)
				distinct := map[string]bool{}
				for _, e := range f.events() {
					distinct[e.GetSubject()] = true
				}
				if len(distinct) != identities || len(f.events()) != identities {
					f.Errorf("proposal %d, applied %v: got %d alerts for %d identities, want %d", n, applied, len(f.events()), len(distinct), identities)
				}
			})
		}
	}
}

func TestAFormerLeaderCannotRepeatAnAlert(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.lead(time.Minute)
		former, err := New(f.Config).load(f.Context())
		must(f.T, err)
		f.log.add(ci.sweep(time.Now(), 40, time.Second)...)
		f.lead(5 * time.Minute)
		if err := former.pass(f.Context()); meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
			f.Errorf("got %v, want a conflict", err)
		}
		f.wantAlerts("breadth robot:ci")
	})
}

func TestASilentNodeIsReportedOnceAndItsPullsAreEvaluatedLater(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.lead(time.Hour)
		f.log.silent = "b"
		f.lead(100 * time.Second)
		f.log.silent = ""
		f.lead(time.Hour)
		f.wantAlerts() // a restart

		theft := ci.sweep(time.Now().Add(time.Minute), 40, time.Second)
		for i, r := range theft {
			r.Node = []string{"a", "b"}[i%2]
		}
		f.log.add(theft...)
		f.log.silent = "b"
		f.lead(5 * time.Minute)
		f.wantAlerts("gap")
		f.lead(5 * time.Hour)
		f.wantAlerts("gap")
		f.log.silent = ""
		f.lead(time.Minute)
		f.wantAlerts("gap", "breadth robot:ci")
	})
}

func TestADamagedFileIsReportedAndNotReadForever(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.log.damaged = time.Now().Add(30 * time.Second)
		f.lead(time.Hour)
		if n := len(f.events()); n < 1 || n > 2 || f.log.searches > 70 {
			f.Errorf("got %d alerts after %d searches", n, f.log.searches)
		}
	})
}

func TestEachLossIsReportedOnce(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.lead(time.Hour)
		f.log.losses = []string{"node a: a crash"}
		f.lead(time.Hour)
		f.log.losses = append(f.log.losses, "node b: a full disk")
		f.lead(time.Hour)
		f.wantAlerts("gap", "gap")
		if got := f.events()[1].GetAnomaly().GetSummary(); !strings.HasSuffix(got, "lost: node b: a full disk") {
			f.Errorf("got %q", got)
		}
	})
}

func TestOnlyTheNewestAlertsAreKept(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.Rules.Decoys = []string{"**"}
		records := ci.sweep(time.Now(), meta.MaxAnomalyAlerts+5, time.Millisecond)
		for i, r := range records {
			r.User = fmt.Sprintf("user:u%04d", i)
		}
		f.log.add(records...)
		f.lead(3 * time.Minute)
		must(f.T, f.Ledger.View(f.Context(), meta.Read{}, func(v *meta.View) error {
			all, more, err := v.AnomalyAlerts(2 * meta.MaxAnomalyAlerts)
			if len(all) != meta.MaxAnomalyAlerts || more || all[0].GetIdentity() != "user:u1004" || all[len(all)-1].GetIdentity() != "user:u0005" {
				f.Errorf("got %d alerts, from %v to %v", len(all), all[0], all[len(all)-1])
			}
			return err
		}))
	})
}

func TestReplayUsesOtherRulesAndStoresNothing(t *testing.T) {
	withFixture(t, func(f *fixture) {
		type request = adminv1.TestAnomalyRulesRequest
		f.log.add(ci.sweep(time.Now().Add(-time.Hour), 40, time.Second)...)
		since := timestamppb.New(time.Now().Add(-day))
		for req, want := range map[*request]int{
			{Since: since}: 1, {Since: since, Minimum: 40}: 0, {Since: since, Exempt: []string{"robot:c*"}}: 0, {Since: since, Decoys: []string{"apps/r1"}}: 2,
		} {
			if alerts, pulls, err := f.replay(req); err != nil || len(alerts) != want || pulls != 40 {
				f.Errorf("%v: got %v for %d pulls, %v; want %d alerts", req, alerts, pulls, err, want)
			}
		}
		for _, req := range []*request{{}, {Since: since, Exempt: []string{"ci"}}, {Since: since, Decoys: []string{"a:b"}}, {Since: since, Hours: []string{"9-5"}}} {
			if _, _, err := f.replay(req); meta.KindOf(err) != metav1.Kind_KIND_INVALID {
				f.Errorf("%v: got %v, want KIND_INVALID", req, err)
			}
		}
		f.wantAlerts()
		f.log.losses = []string{"node a: a crash"}
		if alerts, _, _ := f.replay(&request{Since: since, Minimum: 40}); len(alerts) != 1 || alerts[0].GetRule() != ruleGap {
			f.Errorf("got %v, want the gap", alerts)
		}
	})
}
