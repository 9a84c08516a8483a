package meta

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

func TestARestoredClusterHasAllLayersInOneRegionalStore(t *testing.T) {
	store, err := kv.OpenMemory()
	closed(t, err)
	defer store.Close()
	s := newStoryRunner(t)
	s.state, err = Open(store)
	closed(t, err)
	for _, line := range []string{"init version=11", "term n=1", "region step=add name=eu", "region step=add name=us", "push repo=r id=u digest=@a size=5 copies=us"} {
		s.runEntry([]string{line})
	}
	closed(t, s.state.Close())
	closed(t, Restore(store, Restoration{ClusterID: "c2", Epoch: "e2", NodeID: "n", Configuration: []byte{1}, Region: "eu"}))
	s.state, err = Open(store)
	closed(t, err)
	defer s.state.Close()
	got := s.runEntry([]string{"copies? digest=@a"}) + s.runEntry([]string{"rows? range=0xce"})
	if want := "u/a in [eu] lost=false lacks=false\n0\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
