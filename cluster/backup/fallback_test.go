package backup

import (
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

func TestEachFileIsReadFromAnIntactCopy(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		damaged, onlyOriginal, missing := c.archiveWrite(1), c.archiveWrite(1), c.archiveWrite(1)
		c.expectCurrent()
		for _, name := range []string{damaged, c.at.Snapshot + manifestName, c.at.Snapshot + chunkName(0)} {
			c.store.Change(name, flipLastByte)
		}
		c.second.Change(onlyOriginal, flipLastByte)
		c.check(c.store.Delete(t.Context(), missing))
		s, err := OpenBucket(t.Context(), Fallback{c.store, []blobs.Archive{mem.New(0).Archive(), c.second}}, Selector{})
		if err != nil {
			t.Fatal(err)
		}
		c.check(s.Verify(t.Context(), nil))
		var last uint64
		for entry, err := range s.Log().Entries(t.Context(), s.Manifest().Index, 0) {
			c.check(err)
			last = entry.Index
		}
		if want, _ := parseName(missing); last < want.Last {
			t.Errorf("the log ends at %d, want %d", last, want.Last)
		}
	})
}

func TestAMissingManifestIsReadFromACopy(t *testing.T) {
	withCopier(t, func(t *testing.T, c *copyFixture) {
		c.archiveWrite(1)
		c.expectCurrent()
		c.check(c.store.Delete(t.Context(), c.at.Snapshot+manifestName))
		s, err := OpenBucket(t.Context(), Fallback{c.store, []blobs.Archive{c.second}}, Selector{Name: c.at.Snapshot})
		if err != nil {
			t.Fatal(err)
		}
		c.check(s.Verify(t.Context(), nil))
	})
}
