package backup

import (
	"cmp"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// successor returns another cluster with the same archive.
func (w *fixture) successor(version uint32) *fixture {
	next := newFixture(w.t, w.cfg)
	next.state, next.log, next.store, next.cfg.Archive = openState(w.t), nil, w.store, w.store
	next.must(&metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "c1", Epoch: "e1", Incarnation: 2, Version: version}}})
	next.must(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, Settings: meta.DefaultSettings()}}})
	return next
}

func (w *fixture) backUpOnce() {
	w.tick()
	stop := w.lead()
	time.Sleep(time.Minute)
	stop()
}

// BACKUP-11
func TestObjectsOfAReplacedClusterExpire(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		epoch          string
		idle, keepFor  time.Duration
		owns           error
		version        uint32
		backups, audit bool
	}{
		"expired":                    {epoch: "e0", idle: 181 * day},
		"within the audit retention": {epoch: "e0", idle: 179 * day, backups: true},
		"possibly running":           {epoch: "e0", idle: 6 * day, backups: true, audit: true},
		"within backup.keepfor":      {epoch: "e0", idle: 181 * day, keepFor: 200 * day, backups: true, audit: true},
		"another epoch was deleted":  {epoch: "e9", idle: 181 * day, backups: true, audit: true},
		"deleted before version 12":  {epoch: "e0", idle: 181 * day, version: 11, backups: true, audit: true},
		"another owner":              {epoch: "e0", idle: 181 * day, owns: errKilled, backups: true, audit: true},
	} {
		withFixture(t, Config{Schedule: "@daily", Keep: 1, KeepFor: c.keepFor}, func(old *fixture) {
			old.backUpOnce()
			putSegment := func(to time.Time) string {
				name := objectname.AuditPrefix + "c0/n1/" + journal.Segment{Stream: "changes", First: 1, Last: 2, From: to, To: to}.Name()
				old.check(old.store.Put(t.Context(), name, []byte("records")))
				return name
			}
			want := map[string]bool{Prefix + "c1/": true, Prefix + "c0/": c.backups}
			want[putSegment(time.Now().Add(-179*day))], want[putSegment(time.Now())] = c.audit, c.backups
			time.Sleep(c.idle)
			w := old.successor(cmp.Or(c.version, meta.NewestVersion))
			w.backUpOnce()
			w.owns = c.owns
			w.must(&metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{ForgetEpochs: []string{c.epoch}}}})
			w.backUpOnce()
			for prefix, kept := range want {
				found := false
				for _, err := range w.store.List(t.Context(), prefix, "") {
					w.check(err)
					found = true
				}
				if found != kept {
					t.Errorf("%s: %s exists: %t, expected %t", name, prefix, found, kept)
				}
			}
		})
	}
}
