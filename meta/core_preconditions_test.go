package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Nodes of older releases ignore these fields, and all nodes must reach the same state (META-7).
func TestPreconditionsAreIgnoredBeforeUpgrade(t *testing.T) {
	for version, want := range map[int]metav1.Kind{version9 - 1: metav1.Kind_KIND_UNSPECIFIED, version9: metav1.Kind_KIND_CONFLICT} {
		s := newStoryRunner(t)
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
		if _, err := v.Manifest("w", digestOf("p")); (err != nil) != (version == version9) || (err != nil) != v.DeletesWhole() {
			t.Errorf("version %d: the platform of an image that went whole: %v", version, err)
		}
		v.Close()
		s.accepted(&metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: &metav1.DeleteRepository{Repository: "r", Limit: 1, Patience: 1}}})
		s.clock++
		s.must("put repo=other digest=@m")
		if got := len(s.pendingCleanup()) > 0; got != (version == version9) {
			t.Errorf("version %d: a deletion that was cut is a chore: %t", version, got)
		}
	}
}

func TestTidyFinishesInterruptedDeletionAndKeepsNewRepository(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=9\nterm n=1")
	var pushes []*metav1.Command
	for i := range 4*cleanupStep + 2 {
		pushes = append(pushes, s.command(fmt.Sprint("put repo=r digest=@m tags=t", i)))
	}
	s.accepted(pushes...)
	s.must("delete-repo repo=r limit=1 patience=1s")
	s.clock += second
	leaves := func(story string, want int64) {
		t.Helper()
		s.must(story)
		v := s.state.View()
		defer v.Close()
		if got := v.repository("r").GetTags(); got != want {
			t.Fatalf("%s: %d tags are left, expected %d", story, got, want)
		}
	}
	leaves("tidy", 3*cleanupStep+1)
	leaves("tidy", 2*cleanupStep+1)
	leaves("delete-repo repo=r limit=1 patience=1s\ntidy", 2*cleanupStep) // the sender has resumed
	s.clock += second
	leaves("tidy", cleanupStep)
	// The sender finishes the deletion while the next step of Tidy is due.
	leaves("delete-repo repo=r limit=1000 patience=1s\nput repo=r digest=@m tags=new\ntidy", 1)
}

// deletionLog returns a log with a stale deletion, the deletion of a whole image, and an interrupted deletion.
func deletionLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=9
term n=1 keep=1h
put repo=r digest=@p
put repo=r digest=@i children=@p tags=a
put repo=r digest=@s tags=@i.sig
put repo=r digest=@t tags=@i.sig
delete-manifest repo=r digest=@i whole seen=3
delete-manifest repo=r digest=@i whole seen=4
put repo=r digest=@m tags=b,c
delete-repo repo=r limit=1 patience=1s created=3 tags=2 manifests=1
tick by=1s
tidy
`)
}
