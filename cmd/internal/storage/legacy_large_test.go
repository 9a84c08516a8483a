package storage

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// tappedLeader returns a leader job that reads the earlier registry through tap. Layers above 1,000 bytes are large.
func (w *legacyCluster) tappedLeader(tap *blobstest.Tap) func(context.Context) error {
	old := adopted.Store{Name: "old", Blobs: tap.On(blobs.ReadOnly(fs.OpenOld(w.root))), BytesPerSecond: 1 << 30}
	return adopted.New(adopted.Config{
		Ledger: w, Stores: []adopted.Store{old}, Own: w.own, OwnKeys: func() blobs.KeyWriter { return w.own }, OwnName: config.OwnStore,
		BatchBytes: 1000, Node: "a", Log: slog.New(slog.DiscardHandler), Admit: func(context.Context) error { return nil },
	}).Lead
}

func TestLargeImportedLayerContinuesAfterInterruptions(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		layer := strings.Repeat("0123456789", 1000)
		w.adopt(layer)
		for step, counts := range []string{"served 1 unverified 0 lost 0 settled 0 unused 0", "served 0 unverified 0 lost 0 settled 1 unused 1"} {
			if step == 1 {
				w.decide(a, migrate)
			}
			var tap blobstest.Tap
			tap.HangAt(3500)
			w.run(w.tappedLeader(&tap), time.Minute)
			w.cycle(a)
			tap.CutAt(7500) // at a checkpoint
			w.run(w.tappedLeader(&tap), time.Minute)
			if w.checkCounts(counts); tap.Total() != 10_500 {
				t.Errorf("step %d read %d bytes, want 10,500", step, tap.Total())
			}
		}
		w.checkResponses(a, "GET", 200, layer)
		w.checkConsistent(a)
	})
}

func TestMigrationOfALayerOutlastsTheUploadLifetime(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		layer := strings.Repeat("0123456789", 1000)
		w.adopt(layer)
		w.decide(a, migrate)
		var tap blobstest.Tap
		for _, at := range []int64{2000, 4000, 6000} {
			tap.HangAt(at)
			w.run(w.tappedLeader(&tap), 10*time.Hour)
		}
		w.run(w.tappedLeader(&tap), time.Minute)
		if w.checkCounts("served 0 unverified 0 lost 0 settled 1 unused 1"); tap.Total() != 10_000 {
			t.Errorf("read %d bytes, want 10,000", tap.Total())
		}
	})
}
