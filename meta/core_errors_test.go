package meta

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestDetailsOfARejectionNeedVersion11AndAreNotStored(t *testing.T) {
	for version, want := range map[int]string{10: " ", 11: "ci who"} {
		s := newStoryRunner(t)
		s.must(fmt.Sprintf("init version=%d\nterm n=1", version))
		register := &metav1.Command{
			Envelope: &metav1.Envelope{},
			Kind:     &metav1.Command_RegisterOrigin{RegisterOrigin: &metav1.RegisterOrigin{NodeId: "n", BootId: "b"}},
		}
		rejected := &metav1.Command{
			Envelope: &metav1.Envelope{Origin: &metav1.Origin{NodeId: "n", BootId: "b", Sequence: 1, LowestOutstanding: 1}},
			Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{
				Sections: []string{"rules"}, Policy: &metav1.Policy{Rules: []*metav1.Rule{{Name: "ci"}}},
			}},
		}
		data, err := proto.Marshal(&metav1.Entry{Format: entryFormat, Commands: []*metav1.Command{register, rejected, rejected}})
		if err != nil {
			t.Fatal(err)
		}
		index, term := s.state.Applied()
		results, err := s.state.Apply([]LogEntry{{Index: index + 1, Term: term, Data: data}})
		if err != nil {
			t.Fatal(err)
		}
		first, stored := results[0][1].GetRefusal(), results[0][2].GetRefusal()
		if about := field.Of(FromRefusal(first)); about.Object+" "+about.Field != want {
			t.Errorf("version %d: got %v, want the object and field %q", version, first, want)
		}
		if stored.GetKind() != metav1.Kind_KIND_INVALID || stored.GetDetail() != nil {
			t.Errorf("version %d: the retry got %v, want a rejection without details", version, stored)
		}
	}
}

func TestRejectionNamesTheMember(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=11\nterm n=1")
	create := &metav1.CreateProject{Project: "web", WithoutMember: true}
	remove := &metav1.SetProjectMember{Project: "web", Subject: "user:ann"}
	results, err := s.apply(
		&metav1.Command{Envelope: &metav1.Envelope{}, Kind: &metav1.Command_CreateProject{CreateProject: create}},
		&metav1.Command{Envelope: &metav1.Envelope{}, Kind: &metav1.Command_SetProjectMember{SetProjectMember: remove}},
	)
	if err != nil {
		t.Fatal(err)
	}
	if got := results[1].GetRefusal(); got.GetDetail().GetObject() != "user:ann" {
		t.Errorf("got %v, want the object user:ann", got)
	}
}
