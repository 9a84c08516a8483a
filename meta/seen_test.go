package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Nodes of older releases pass over these fields, and all nodes must come to one state (M7).
func TestTheConsolesFieldsCountOnlyOnceEveryNodeKnowsThem(t *testing.T) {
	for version, want := range map[int]metav1.Kind{versionOfConsole - 1: metav1.Kind_KIND_UNSPECIFIED, versionOfConsole: metav1.Kind_KIND_CONFLICT} {
		s := newTeller(t)
		s.must(fmt.Sprintf("init version=%d\nterm n=1 keep=1h\nput repo=r digest=@m tags=a,b\nfreeze repos=x/** ttl=1h why=move", version))
		secret := func(id byte) *metav1.Command {
			sum := [32]byte{id}
			return &metav1.Command{Kind: &metav1.Command_IssueSecret{IssueSecret: &metav1.IssueSecret{
				Subject: "user:ann", Secret: &metav1.Secret{Sha256: sum[:]}, Newest: new(""),
			}}}
		}
		s.accepted(secret(1))
		v := s.state.View()
		for _, c := range []*metav1.Command{
			{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{Repository: "r", Tag: "a", Seen: 2}}},
			{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: "r", Digest: digestOf("m").Bytes(), Seen: 2}}},
			{Kind: &metav1.Command_DeleteRepository{DeleteRepository: &metav1.DeleteRepository{Repository: "r", Limit: 1, Seen: &metav1.Repository{}}}},
			{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "x/**", Reason: "again", Ttl: 1, Seen: []uint64{0}}}},
			secret(2),
		} {
			if _, err := v.Try(c); KindOf(err) != want {
				t.Errorf("version %d, %v: got %v, expected %v", version, c, err, want)
			}
		}
		v.Close()
		s.must("put repo=w digest=@p\nput repo=w digest=@i children=@p")
		s.accepted(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: "w", Digest: digestOf("i").Bytes(), Whole: true}}})
		v = s.state.View()
		if _, err := v.Manifest("w", digestOf("p")); (err != nil) != (version == versionOfConsole) || (err != nil) != v.DeletesWhole() {
			t.Errorf("version %d: the platform of an image that went whole: %v", version, err)
		}
		v.Close()
		s.accepted(&metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: &metav1.DeleteRepository{Repository: "r", Limit: 1, Patience: 1}}})
		s.clock++
		s.must("put repo=other digest=@m")
		if got := len(s.chores()) > 0; got != (version == versionOfConsole) {
			t.Errorf("version %d: a deletion that was cut is a chore: %t", version, got)
		}
	}
}
