package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnotherSpellingOfADirectoryIsNoMove(t *testing.T) {
	for recorded, want := range map[string]bool{"us": false, "us/": false, "./us": false, "old": true} {
		row := &metav1.RegionStore{Region: "us", Location: "filesystem " + recorded}
		state := regionState{
			rows:   meta.RegionStores{RegionStores: &metav1.RegionStores{Stores: []*metav1.RegionStore{row}}},
			report: &adminv1.ListRegionsResponse{Stores: []*adminv1.RegionStore{{Region: "us", Location: "filesystem us"}}},
		}
		if got := state.mayBeIntact("us"); got != want {
			t.Errorf("%s: got %v", recorded, got)
		}
	}
}
