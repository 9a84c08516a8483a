package meta

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// BenchmarkDescriptionSearch finds the last of 100,000 repositories, each of which has a description.
func BenchmarkDescriptionSearch(b *testing.B) {
	const repositories = 100_000
	store, err := kv.Open(b.TempDir(), kv.Options{})
	closed(b, err)
	defer store.Close()
	fill, name := store.Fill(), func(i int) string { return fmt.Sprintf("team/app-%05d", i) }
	for i := range repositories {
		value, err := encoding.Marshal(&metav1.Repository{Created: &metav1.Stamp{Index: 1}})
		closed(b, cmp.Or(err, fill.Set(nameKey(nil, rangeRepository, name(i)), value)))
	}
	for i := range repositories {
		value, err := encoding.Marshal(&metav1.Description{Text: fmt.Sprint("Processes the orders and refunds of the shop ", i)})
		closed(b, cmp.Or(err, fill.Set(Life{name(i), 1}.key(rangeDescription, ""), value)))
	}
	closed(b, fill.Close())
	s, err := Open(store)
	closed(b, err)
	defer s.Close()
	mustApply(b, s, entryOf(b, 1, initCommands()...))
	v := s.View()
	defer v.Close()
	browser := v.Browse(v.Access().Rules().For(policy.Identity{}, nil))
	for b.Loop() {
		p, err := browser.Repositories("", Query{Search: "refunds", Description: "refunds 99999", Size: 50})
		if err != nil || len(p.Items) != 1 {
			b.Fatalf("got %d repositories, %v", len(p.Items), err)
		}
	}
}
