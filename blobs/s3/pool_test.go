package s3

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestUploadsAndLendShareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{pool: newPool(4)}
		a := s.pool.openAccount(func(context.Context) error { return errBusy })
		var slabs [][]byte
		get := func() {
			slab, err := s.pool.get(t.Context(), a, 1)
			if err != nil {
				t.Error(err)
			}
			slabs = append(slabs, slab)
		}
		get()
		get()
		if s.Lend(3*slabSize) || !s.Lend(2*slabSize) {
			t.Fatal("two slabs are free, and those are not what is lent")
		}
		go get()
		if synctest.Wait(); len(slabs) != 2 {
			t.Fatal("an upload has a slab that is lent")
		}
		s.TakeBack(2 * slabSize)
		if synctest.Wait(); len(slabs) != 3 {
			t.Fatal("an upload waits for a slab that is back")
		}
		s.pool.releaseFilling(a, slabs)
		if !s.Lend(3*slabSize) || len(s.pool.spare) != 1 {
			t.Errorf("%d slabs are kept beside three that are lent", len(s.pool.spare))
		}
	})
}
