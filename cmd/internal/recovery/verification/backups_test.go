package verification

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestTheBackupsOfADrillAreAProblemUntilTheyAreDeleted(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		own := f.backups(f.primary, "manifest")[0]
		drill := "c0" + backup.GuestSuffix + "/2-" + meta.DateLife(meta.GuestLifePrefix, f.ledger.began.UnixNano())
		planted := strings.Replace(own, "c0/00000000000000000001/", drill+"/00000000000000000002/", 1)
		must(t, f.primary.archive.Put(t.Context(), planted, []byte("{}")))
		f.verify(1)
		f.await("bucket site")
		must(t, f.primary.archive.Delete(t.Context(), planted))
		f.verify(0)
		f.await(all)
	})
}
