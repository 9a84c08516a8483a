package pkgindex

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Each table overlaps only its neighbors, so Pebble counts many sublevels and has no reason to compact them.
func TestWritesDoNotWaitForACompactionThatNeverStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := openDatabase(vfs.NewMem(), "packages")
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range byte(maxSublevels + 1) {
			err := errors.Join(db.waitForRoom(ctx), db.Set([]byte{i}, nil, pebble.NoSync), db.Set([]byte{i + 1}, nil, pebble.NoSync), db.flush())
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
