package meta

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const asRestore = `envelope {actor {name: "system:restore" method: "system"}} `

func TestOnlyANewIncarnationEndsThePauseOfAnOutdatedCluster(t *testing.T) {
	expect := func(s *State, want string) {
		t.Helper()
		v := s.View()
		defer v.Close()
		if cause, _ := v.Outdated(); cause != want {
			t.Errorf("got the cause %q, expected %q", cause, want)
		}
	}
	l, pause := newTimeline(t), prototext.Format(PauseOutdated("of a test", hour))
	l.do(`raise_version {version: 9}`, `raise_incarnation {incarnation: 1 node_id: "n"}`, pause)
	expect(l.State, "") // A user's freeze is no pause.
	l.do(asRestore + pause)
	v := l.View()
	_, since := v.Outdated()
	if paused, err := v.Paused(); !paused || since != v.WallTime()-hour {
		t.Errorf("paused %v since %d at %d: %v", paused, since, v.WallTime(), err)
	}
	v.Close()
	expect(restored(t, imported(t, l.State), aRestoration), "")
	l.do(`resume_webhooks {incarnation: 5 life: "a"}`, `raise_version {version: 11}`, `resume_webhooks {}`)
	l.expect(metav1.Kind_KIND_CONFLICT, `resume_webhooks {incarnation: 1 life: "a"}`)
	expect(l.State, "of a test")
	l.do(`resume_webhooks {incarnation: 5 life: "a"}`)
	expect(l.State, "")
}

func TestAMirrorKeepsTheValuesThatAFailoverHasLost(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 11}`)
	var values []*metav1.Tag
	var repository string
	for _, body := range []string{"v0", "v1", "v2"} {
		c := &metav1.Command{}
		closed(t, prototext.Unmarshal([]byte(l.push("alice", "latest", body)), c))
		index, term := l.Applied()
		data, err := proto.Marshal(&metav1.Entry{Format: 1, WallTime: int64(index) * 100, Commands: []*metav1.Command{c}})
		closed(t, err)
		mustApply(t, l.State, LogEntry{Index: index + 1, Term: term, Data: data})
		repository = Changes(c)
		v := l.View()
		values = append(values, v.tag(repository, "latest"))
		v.Close()
	}
	v0, v1, v2 := Digest(values[0].GetDigest()), Digest(values[1].GetDigest()), Digest(values[2].GetDigest())
	store := imported(t, l.State)
	closed(t, RevertTags(store, []HeldTag{{Repository: repository, Tag: "latest", Pushed: v2, Kept: v1}}))
	l = timeline{restored(t, store, aRestoration), t}
	expect := func(d Digest, written *metav1.Provenance, want bool) {
		t.Helper()
		v := l.View()
		defer v.Close()
		got, err := v.LostInFailover(nil, repository, "latest", d, ProvenanceOf(v.tag(repository, "latest")), written)
		if got != want || err != nil {
			t.Errorf("got %v, %v, expected %v", got, err, want)
		}
	}
	expect(v2, nil, false) // After a restore, the operator decides.
	l.do(asRestore + `resume_webhooks {}`)
	expect(v2, ProvenanceOf(values[2]), true)
	expect(v2, nil, true)
	expect("unknown", nil, true)
	expect(v0, ProvenanceOf(values[0]), false)
	expect(v0, nil, false)
	l.do(l.push("alice", "latest", "v3"))
	expect(v2, nil, false)
}
