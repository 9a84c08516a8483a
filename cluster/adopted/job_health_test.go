package adopted

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnUnmountedStoreIsAProblemButASlowOneIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		root, content := t.TempDir(), make([]byte, 1<<20)
		d, err := meta.ParseDigest(fmt.Sprintf("sha256:%x", sha256.Sum256(content)))
		must(err)
		key := layerFolder + d.String()
		s := New(Config{
			Ledger: healthtest.NewLedger(t), Log: slog.New(slog.DiscardHandler),
			Stores: []Store{{Name: "old", Place: root, Blobs: fs.OpenOld(root), BytesPerSecond: 2048}},
		})
		store := &metav1.AdoptStore{Name: "old", Places: []string{root}}
		must(s.propose(t.Context(), nil, &metav1.Command{Kind: &metav1.Command_AdoptStore{AdoptStore: store}}))
		image := &metav1.AdoptContent{Store: "old", Repository: "app", Manifests: []*metav1.AdoptManifest{{
			Digest: d.Bytes(), Body: []byte("{}"), Facts: &metav1.Manifest{MediaType: meta.MediaTypeImage, Size: 2, Blobs: [][]byte{d.Bytes()}},
			Blobs: []*metav1.AdoptBlob{{Digest: d.Bytes(), Key: key, Size: int64(len(content))}},
		}}}
		must(s.propose(t.Context(), nil, &metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: image}}))

		check, leader := healthtest.Start(t, s.Run), healthtest.Start(t, s.Lead)
		check.After(time.Minute, "store old")
		leader.After(time.Hour, "store old")
		must(os.MkdirAll(filepath.Join(root, layerFolder), 0o700))
		must(os.WriteFile(filepath.Join(root, key), content, 0o600))
		check.After(time.Minute, "")
		for range 10 {
			leader.After(time.Minute, "")
		}
		if f := s.Figures(); f.Served != 1 || f.Unverified != 0 {
			t.Errorf("the layer was not verified: %+v", f)
		}
	})
}
