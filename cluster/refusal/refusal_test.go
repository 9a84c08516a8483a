package refusal

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

	"testing"
)

func TestEveryKindSurvivesStatusConversion(t *testing.T) {
	for number := range metav1.Kind_name {
		kind := metav1.Kind(number)
		err := meta.Refuse(kind, metav1.Noun_NOUN_TAG, "m")
		err.Names, err.Current = []string{"n"}, "c"
		back := FromStatus(ToStatus(err))
		if meta.KindOf(back) != kind || meta.NounOf(back) != metav1.Noun_NOUN_TAG || back.Error() != "m" {
			t.Errorf("%v came back as %v", kind, back)
		}
	}
}

func TestLostCallHasUnknownOutcomeIfSent(t *testing.T) {
	if got := meta.KindOf(LostCall("l", status.Error(codes.Unavailable, "broken pipe"), true)); got != metav1.Kind_KIND_OUTCOME_UNKNOWN {
		t.Errorf("got %v", got)
	}
	if got := meta.KindOf(LostCall("l", status.Error(codes.Unavailable, "connection refused"), false)); got != metav1.Kind_KIND_UNAVAILABLE {
		t.Errorf("got %v", got)
	}
}
