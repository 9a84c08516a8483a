package verification

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestCost counts the requests that deploy/docs/reference/storage-services.md publishes.
func TestCost(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const layers, size = 300, 4
		f.pushMany(layers)
		expect := func(name string, want cost, work func()) {
			t.Helper()
			f.second.spent()
			work()
			got := f.second.spent()
			t.Logf("%s: %+v", name, got)
			if got != want {
				t.Errorf("%s: want %+v", name, want)
			}
		}
		f.cfg.Bytes = 100 * size
		f.lead()
		f.await(all)
		objects := int64(len(f.backups(f.second, "")))
		want := cost{layerGets: 256, layerBytes: 100*size + 156, heads: 156, backupGets: objects, lists: 8}
		expect("verification", want, func() { f.verify(0) })

		time.Sleep(probeInterval * 3 / 2)
		probe := f.second.spent()
		t.Logf("probe: %+v", probe)
		if probe.heads > 2 || probe != (cost{heads: probe.heads, lists: 2}) { // The random layer may be the newest.
			t.Error("a probe of an idle registry should send two listings and two HEAD requests")
		}
		f.stop()
		expect("scrub", cost{layerGets: layers, layerBytes: layers * size}, func() {
			f.propose(&metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{}}})
			time.Sleep(time.Minute)
		})
	})
}

// BenchmarkVerification compares the verification of a backup of 10,000 images, including its pauses, with a plain restore.
//
//test:bench
func BenchmarkVerification(b *testing.B) {
	f, ctx := newFixture(b, meta.NewestVersion), b.Context()
	for i := range 10_000 {
		f.push(fmt.Sprint("v", i))
	}
	index, _ := f.ledger.State()
	f.startBackups()
	must(b, f.ledger.state.Wait(ctx, index+2)) // The backup is opened and completed.
	b.Run("restore", func(b *testing.B) {
		for b.Loop() {
			snapshot, err := backup.OpenBucket(ctx, f.cfg.Keys.Archive(f.primary.archive), backup.Selector{})
			must(b, err)
			rows, err := kv.Open(f.cfg.Scratch, kv.Options{})
			must(b, err)
			_, err = backup.Load(ctx, snapshot, rows, backup.Target{}, nil)
			must(b, errors.Join(err, rows.Close(), snapshot.Close(), os.RemoveAll(f.cfg.Scratch)))
		}
	})
	b.Run("verify", func(b *testing.B) {
		j := New(f.cfg)
		known, err := j.cfg.readFacts(ctx)
		must(b, err)
		for b.Loop() {
			must(b, j.verifyBackup(ctx, &attempt{facts: known, site: f.cfg.Primary}))
		}
	})
}
