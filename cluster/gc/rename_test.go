package gc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestCollectionAndVerificationAtEachStepOfARename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const from, to = "old/app", "new/app"
		s := newScene(t)
		layer := []byte("moved layer")
		s.putManifest(from, index(s.pushImage(from, "platform", layer)), "v1")
		s.untag(from, "platform")
		s.propose(&metav1.Command{Kind: &metav1.Command_StartRename{StartRename: &metav1.StartRename{From: from, Repository: to}}})
		for more := true; more; {
			step := meta.RenameStep(from, to)
			step.GetContinueRename().Limit = 1
			more = s.propose(step).GetCount().GetMore()
			<-time.After(72 * time.Hour) // all grace periods and delays end
			s.cycle(s.config())
			if _, all := s.verify(s.config(), VerifyOptions{}); len(all) > 0 {
				t.Fatalf("differences: %+v", all)
			}
		}
		if got := s.read(s.keyOf(to, layer)); string(got) != string(layer) {
			t.Errorf("the layer is %q", got)
		}
	})
}
