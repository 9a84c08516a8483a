package adopt

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// newFixtureBeforeUpgrade returns a fixture whose cluster has command version 11.
func newFixtureBeforeUpgrade(t *testing.T) *fixture {
	s := newFixture(t)
	store, err := kv.OpenMemory()
	must(t, err)
	state, err := meta.Open(store)
	must(t, err)
	first := metatest.Command(t, `init_cluster {cluster_id: "c" epoch: "e" incarnation: 1 version: 11 name: "c"}`)
	data, err := proto.Marshal(&metav1.Entry{Format: 1, Commands: []*metav1.Command{first}})
	must(t, err)
	_, err = state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: data}})
	must(t, errors.Join(err, state.Close()))
	s.solo, err = meta.NewSolo(store, func() int64 { return time.Now().UnixNano() + s.ahead.Load() })
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(s.solo.Close(), store.Close())) })
	must(t, s.solo.Configure(t.Context(), meta.DefaultSettings()))
	s.Ledger = interceptedLedger{s.solo, s}
	return s
}

func TestPassRevivesNothingThatWasDeletedBeforeTheUpgrade(t *testing.T) {
	s := newFixtureBeforeUpgrade(t)
	v1 := s.push(app, "v1", s.image(app, "v1", "1"))
	s.do(`delete_manifest {repository: %q digest: %+q for_ever: true}`, app, digestOfText(v1).Bytes())
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1") // a deletion before the first pass does not count

	platform := s.image(app, "", "2")
	leak := s.push(app, "leak", s.index(app, "leak", platform))
	kept := s.push(app, "dropped", s.image(app, "dropped", "3"))
	s.push("team/whole", "v1", s.image("team/whole", "v1", "4"))
	s.do(`delete_manifest {repository: %q digest: %+q for_ever: true}`, app, digestOfText(leak).Bytes())
	s.do(`delete_tag {repository: %q tag: "dropped"}`, app)
	s.do(`delete_repository {repository: "team/whole" limit: 100}`)
	for _, next := range []string{`raise_version {version: 12}`, `tidy {}`, `tidy {}`} {
		s.pass("", "unchanged_tags: 4")
		s.expectTags(app, map[string]string{"v1": v1})
		if s.manifest(leak) != nil || s.manifest(platform) != nil {
			t.Errorf("before %s: got %v and %v", next, s.manifest(leak), s.manifest(platform))
		}
		s.do("%s", next)
	}

	s.date = time.Now()
	s.put(app, "dropped", kept)
	s.pass("", "new_tags: 1 unchanged_tags: 3")
	s.pass("again: true", "manifests: 3 blobs: 2 new_tags: 2 unchanged_tags: 2")
	s.expectTags(app, map[string]string{"v1": v1, "leak": leak, "dropped": kept})
}
