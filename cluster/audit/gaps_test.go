package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// restore replaces the cluster an hour later by a restored one, and runs the audit log of its node. Both have the given ID.
func (f *fixture) restore(id string, changes ...func(*Config)) *Trail {
	time.Sleep(time.Hour)
	var backup bytes.Buffer
	check(f.ledger.View(f.Context(), meta.Read{}, func(v *meta.View) error { return v.Export(&backup) }))
	store := must(kv.OpenMemory())
	check(meta.Import(store, &backup))
	check(meta.Restore(store, meta.Restoration{
		ClusterID: id, Epoch: id, Life: id, NodeID: id, Configuration: []byte("c"), WallTime: time.Now().UnixNano(),
	}))
	old, restored := f.ledger, must(meta.NewSolo(store, func() int64 { return time.Now().UnixNano() }))
	f.ledger = restored
	f.Cleanup(func() { f.ledger = old; check(errors.Join(restored.Close(), store.Close())) })
	must(f.ledger.Propose(f.Context(), &metav1.Command{ // as a failover does
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:restore", Method: "system"}},
		Kind:     &metav1.Command_ResumeWebhooks{ResumeWebhooks: &metav1.ResumeWebhooks{}},
	}))
	return f.run(f.open(id, changes...))
}

// wantGap checks whether Verify, SearchPulls and a search that ends just after a time report a gap.
func (f *fixture) wantGap(t *Trail, at time.Time, want bool) {
	f.Helper()
	_, searched := f.search(t, &query{Action: "pull", Since: timestamppb.New(at), Until: timestamppb.New(at.Add(time.Second))})
	got := map[string]string{"search": fmt.Sprint(searched)}
	check(t.Verify(f.Context(), func(r *adminv1.VerifyAuditResponse) error { got["verify"] += r.String(); return nil }))
	check(t.SearchPulls(f.Context(), at, time.Now(), func(r *adminv1.SearchAuditResponse) error { got["pulls"] += r.String(); return nil }))
	for name, text := range got {
		if strings.Contains(text, "may be missing") != want {
			f.Errorf("%s reports %s; want a gap: %v", name, text, want)
		}
	}
}

func TestRestoreReportsAGapUnlessAllNodesStoppedCleanly(t *testing.T) {
	for name, before := range map[string]func(*fixture){
		"clean":           func(f *fixture) { f.run(f.open("solo")); f.run(f.open("two")) },
		"nothing shipped": func(f *fixture) { f.open("solo") },
		"one node lost":   func(f *fixture) { f.open("two"); f.run(f.open("solo")) },
		"restarted":       func(f *fixture) { f.run(f.open("solo")); time.Sleep(time.Minute); f.open("solo") },
		"no archive":      func(f *fixture) { f.run(f.open("solo")); f.archive = nil },
		"pulls not copied": func(f *fixture) {
			trail := f.open("solo")
			trail.Record(pull("p"))
			f.run(trail)
			check(f.archive.Delete(f.Context(), objectname.AuditPrefix+"solo/solo/"+trail.journals.sealed(pulls)[0].Name()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				before(f)
				at := time.Now()
				f.wantGap(f.restore("new"), at, name != "clean")
			})
		})
	}
}

func TestRecordsSurviveRepeatedRestores(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		trail.Record(pull("first"))
		f.run(trail)
		f.restore("second")
		f.restore("third")
		f.wantSearch(f.restore("fourth"), "pull", "first")
	})
}

func TestRecordsSurviveAFailoverToASiteWithOtherBackups(t *testing.T) {
	for name, backups := range map[string]blobs.Archive{"disabled": nil, "new location": mem.New(0).Archive()} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				trail := f.open("solo")
				trail.Record(pull("old"))
				f.run(trail)
				at := time.Now()
				trail = f.restore("new", func(c *Config) { c.Archive, c.Inherited = backups, f.archive })
				f.wantSearch(trail, "pull", "old")
				f.wantGap(trail, at, false)
			})
		})
	}
}

func TestRevertedDirectoryReportsAGap(t *testing.T) {
	for _, archived := range []bool{true, false} {
		withFixture(t, func(f *fixture) {
			f.run(f.open("solo"))
			older := f.TempDir()
			check(os.CopyFS(older, os.DirFS(f.dir)))
			at := time.Now()
			f.wantGap(f.run(f.open("solo")), at, false)
			f.dir = older
			if !archived {
				pause := meta.PauseOutdated("it is a test", 0)
				f.archive, pause.Envelope = nil, &metav1.Envelope{Actor: &metav1.Actor{Name: "system:test", Method: "system"}}
				must(f.ledger.Propose(f.Context(), pause))
			}
			f.wantGap(f.run(f.open("solo")), at, true)
		})
	}
}

func TestCopyFromBeforeARevertDoesNotHideNewRecords(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		trail.Record(pull("old"))
		f.run(trail)
		time.Sleep(time.Minute)
		f.dir = f.TempDir()
		trail = f.open("solo")
		trail.Record(pull("new"))
		f.wantSearch(trail, "pull", "old new")
	})
}

type brokenSink struct{}

func (brokenSink) Send(context.Context, []byte) error { return errors.New("broken") }

func TestOnlyAFailingTaskIsAProblemOfTheJob(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var jobs health.Registry
		trail := f.open("solo", func(c *Config) { c.Sinks = map[string]Sink{"syslog": brokenSink{}} })
		ctx, cancel := context.WithTimeout(f.Context(), 5*time.Minute)
		defer cancel()
		problems := make(chan string, 1)
		time.AfterFunc(4*time.Minute, func() { problems <- fmt.Sprint(jobs.Status(ctx)[0].Problems) })
		check(jobs.Run(ctx, "audit", false, trail.Run))
		f.wantMatch(<-problems, `\[\{the audit log cannot send to syslog: broken  audit-receiver audit\}\]`)
	})
}
