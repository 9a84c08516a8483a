package seal

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOnlyEndedAttemptsAreSealed(t *testing.T) {
	solo := metatest.NewSolo(t, func() int64 { return 1 })
	b := NewBatch(solo)
	expect := func(prefix string, sealed bool) (index uint64) {
		t.Helper()
		check(t, b.Seal(t.Context()))
		check(t, solo.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			at, err := v.OrphanRelease("e/u/"+prefix, 1, 1)
			if (at > 0) != sealed {
				t.Errorf("attempt %s is sealed at %d, want sealed = %t", prefix, at, sealed)
			}
			index = v.Index()
			return err
		}))
		return index
	}
	long, endLong := b.Begin()
	short, end := b.Begin()
	end()
	if first := expect(short, true); expect(long, false) != first {
		t.Error("an idle batch was sealed again")
	}
	var last string
	for range meta.MaxRunningAttempts + 1 {
		last, _ = b.Begin()
	}
	endLong()
	expect(long, true)
	expect(last, false)
	foreign, end := NewBatch(solo).Begin()
	end()
	expect(foreign, false)
}
