package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// describedRepositories returns a view with a repository for each name, and a description unless describe returns "".
func describedRepositories(t testing.TB, names []string, describe func(i int) string) Browser {
	store, err := kv.Open(t.TempDir(), kv.Options{})
	closed(t, err)
	t.Cleanup(func() { store.Close() })
	rows := map[string]proto.Message{}
	for i, name := range names {
		rows[string(nameKey(nil, rangeRepository, name))] = &metav1.Repository{Created: &metav1.Stamp{Index: 1}, Bytes: int64(i * 37 % 101)}
		if text := describe(i); text != "" {
			rows[string(Life{name, 1}.key(rangeDescription, ""))] = &metav1.Description{Text: text}
		}
	}
	fill := store.Fill()
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		value, err := encoding.Marshal(rows[key])
		closed(t, cmp.Or(err, fill.Set([]byte(key), value)))
	}
	closed(t, fill.Close())
	s, err := Open(store)
	closed(t, err)
	t.Cleanup(func() { s.Close() })
	mustApply(t, s, entryOf(t, 1, initCommands()...))
	v := s.View()
	t.Cleanup(func() { v.Close() })
	return v.Browse(v.Access().Rules().For(policy.Identity{}, nil))
}

// The description of app-1 sorts after that of app-10, unlike its name.
func TestDescriptionsAreSearchedInEveryOrder(t *testing.T) {
	var names, want []string
	for i := range 1000 {
		names = append(names, fmt.Sprint("team/app-", i))
		if i%3 == 1 {
			want = append(want, names[i])
		}
	}
	slices.Sort(want)
	browser := describedRepositories(t, names, func(i int) string { return []string{"", "Refunds", "Orders"}[i%3] })
	for _, order := range []Order{ByName, ByNameDescending, LargestFirst} {
		p, err := browser.Repositories("", Query{Search: "REFUND", Description: "REFUND", Order: order, Size: len(names)})
		closed(t, err)
		var got []string
		for _, item := range p.Items {
			got = append(got, item.Name)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("order %d: got %d repositories, want %d", order, len(got), len(want))
		}
	}
}

// BenchmarkDescriptionSearch searches 100,000 repositories, each of which has a description.
func BenchmarkDescriptionSearch(b *testing.B) {
	var names []string
	for i := range 100_000 {
		names = append(names, fmt.Sprintf("team/app-%05d", i))
	}
	browser := describedRepositories(b, names, func(i int) string { return fmt.Sprint("Processes the orders and refunds of the shop ", i) })
	for name, q := range map[string]Query{
		"names":      {Search: "99999"},
		"rare":       {Search: "refunds", Description: "refunds 99999"},
		"descending": {Search: "refunds", Description: "refunds 99999", Order: ByNameDescending},
		"sorted":     {Search: "refunds", Description: "refunds", Order: LargestFirst},
	} {
		q.Size = 50
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if p, err := browser.Repositories("", q); err != nil || len(p.Items) == 0 {
					b.Fatalf("got %d repositories, %v", len(p.Items), err)
				}
			}
		})
	}
}
