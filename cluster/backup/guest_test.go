package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestBackupsOfAGuestAreSeparateAndExpireLater(t *testing.T) {
	guest := true
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1, IsGuest: func() bool { return guest }}, func(w *fixture) {
		recovery := &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "n", Life: meta.GuestLifePrefix + "a"}
		w.must(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: recovery}})
		isMisplaced := func(name string) bool { return strings.Contains(name, meta.GuestLifePrefix) != guest }
		for _, guest = range []bool{true, false} {
			w.leadWith(crypt.Keys{}, 1, time.Minute)
			applied, _ := w.State()
			if index, err := w.loadWith(crypt.Keys{}); err != nil || index != applied {
				t.Errorf("guest %v: restored entry %d of %d: %v", guest, index, applied, err)
			}
			if names := w.storedNames(); slices.ContainsFunc(names, isMisplaced) {
				t.Errorf("guest %v: the archive has %q", guest, names)
			}
		}
	})
}
