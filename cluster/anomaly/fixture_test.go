package anomaly

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// defaultRules returns the defaults of the settings. TestAnomalyDefaults in package config has the same values.
func defaultRules() Rules {
	return Rules{
		History: 90 * day, Cooldown: 12 * time.Hour, Minimum: 30, Factor: 3, Zone: time.UTC, HoursMinimum: 5,
		HoursIdentities: []string{"user:*"}, NetworkIdentities: []string{"robot:*"}, Dormant: 60 * day,
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// client is an identity with one secret and address.
type client struct{ user, secret, ip string }

func (c client) pull(at time.Time, repository string) *auditv1.Record {
	return &auditv1.Record{
		Timestamp: timestamppb.New(at), Action: pullAction, Outcome: "accepted", User: c.user, Credential: c.secret, Ip: c.ip, Repository: repository,
	}
}

// sweep returns pulls of n distinct repositories, one after each step.
func (c client) sweep(at time.Time, n int, step time.Duration) (all []*auditv1.Record) {
	for i := range n {
		all = append(all, c.pull(at.Add(time.Duration(i)*step), fmt.Sprintf("apps/r%d", i)))
	}
	return all
}

// memoryLog is an AuditLog for months of records. The end-to-end test uses the real audit log.
type memoryLog struct {
	mu      sync.Mutex
	records []*auditv1.Record
	// silent is a node whose records are reported as missing.
	silent string
	losses []string
	// damaged, if set, is the time of a file that cannot be read.
	damaged  time.Time
	searches int
}

func (l *memoryLog) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *memoryLog) add(records ...*auditv1.Record) {
	l.update(func() {
		l.records = append(l.records, records...)
		slices.SortStableFunc(l.records, func(a, b *auditv1.Record) int { return a.GetTimestamp().AsTime().Compare(b.GetTimestamp().AsTime()) })
	})
}

func (l *memoryLog) SearchPulls(_ context.Context, since, until time.Time, send func(*adminv1.SearchAuditResponse) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.searches++
	index := func(t time.Time) int {
		return sort.Search(len(l.records), func(i int) bool { return !l.records[i].GetTimestamp().AsTime().Before(t) })
	}
	part := &adminv1.SearchAuditResponse{Losses: l.losses}
	if l.silent != "" {
		part.Missing = []string{"the pulls of node " + l.silent}
	}
	if since.Before(l.damaged) && l.damaged.Before(until) {
		part.Missing = append(part.Missing, "a damaged file")
	}
	for _, r := range l.records[index(since):index(until)] {
		if l.silent == "" || r.GetNode() != l.silent {
			part.Records = append(part.Records, r)
		}
		if len(part.Records) == 500 {
			if err := send(part); err != nil {
				return err
			}
			part = &adminv1.SearchAuditResponse{}
		}
	}
	return send(part)
}

// fixture runs the job on a real metadata store, in simulated time.
type fixture struct {
	*testing.T
	Config
	log *memoryLog
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		ledger := metatest.NewSolo(t, metatest.Now)
		log := &memoryLog{}
		test(&fixture{t, Config{Enabled: true, Interval: time.Minute, Rules: defaultRules(), Ledger: ledger, Audit: log, Log: slog.New(slog.DiscardHandler)}, log})
	})
}

// lead runs the job for some time, as one leader would.
func (f *fixture) lead(d time.Duration) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), d)
	defer cancel()
	must(f.T, New(f.Config).Run(ctx))
}

// events returns the events of all alerts, oldest first.
func (f *fixture) events() (all []*metav1.Event) {
	must(f.T, f.Ledger.View(f.Context(), meta.Read{}, func(v *meta.View) error {
		events, _, err := v.Events(meta.EventCursor{}, 10_000)
		for _, e := range events {
			if e.GetAnomaly() != nil {
				all = append(all, e.Event)
			}
		}
		return err
	}))
	return all
}

// wantAlerts compares the rule and identity of all alerts so far.
func (f *fixture) wantAlerts(want ...string) {
	f.Helper()
	var got []string
	for _, e := range f.events() {
		got = append(got, e.GetSubject())
	}
	if !slices.Equal(got, want) {
		f.Fatalf("got the alerts [%s], want [%s]", strings.Join(got, ", "), strings.Join(want, ", "))
	}
}

func (f *fixture) replay(req *adminv1.TestAnomalyRulesRequest) (all []*metav1.AnomalyAlert, pulls uint64, err error) {
	err = New(f.Config).Replay(f.Context(), req, func(alerts []*metav1.AnomalyAlert, total *adminv1.TestAnomalyRulesResponse) error {
		all, pulls = append(all, alerts...), total.GetPulls()
		return nil
	})
	return all, pulls, err
}
