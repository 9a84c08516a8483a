package fs

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestStoreOpensWhileItsMountHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, repaired := t.TempDir(), make(chan struct{})
		checkErr := checkResponds(dir, func() { <-repaired })
		s, err := Open(t.Context(), Config{Root: dir, Existing: true, MayHang: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		_, followErr := s.Follow()
		_, _, getErr := s.Get(t.Context(), "marker")
		for _, err := range []error{checkErr, followErr, getErr} {
			if !errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, ErrMissing) {
				t.Errorf("got %v, want an unavailable store", err)
			}
		}
		close(repaired)
		synctest.Wait()
		if changed, err := s.Follow(); !changed || err != nil {
			t.Errorf("after the repair, Follow returned %t, %v", changed, err)
		}
	})
}
