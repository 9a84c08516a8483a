package outdated

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const headsPerWriter = 60_000

// undeletedHeads lists the heads of the writers a and b. Those of b are older.
type undeletedHeads struct{ blobs.Archive }

func (undeletedHeads) List(context.Context, string, string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for age, writer := range []string{"a", "b"} {
			for n := range uint64(headsPerWriter) {
				if !yield(blobs.Object{Key: headName("c", writer, n+1), Modified: time.Unix(int64(10-age), 0)}, nil) {
					return
				}
			}
		}
	}
}

func TestALocationThatKeepsAllHeadsIsListed(t *testing.T) {
	newest, older, err := listHeads(t.Context(), undeletedHeads{}, "c")
	slices.Sort(newest)
	if err != nil || !slices.Equal(newest, []string{headName("c", "a", headsPerWriter), headName("c", "b", headsPerWriter)}) {
		t.Fatalf("got %q, %v", newest, err)
	}
	if len(older) > 100 || older[0] != headName("c", "b", 1) {
		t.Errorf("got %d older heads, starting with %s", len(older), older[0])
	}
}
