package retention

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestLastPulledKeepsImportedTagsThatMayBeInUse(t *testing.T) {
	rule := &metav1.RetentionRule{Name: "r", Tags: []string{"*"}, KeepLastPulled: 1, DeleteAfter: new(int64)}
	for name, c := range map[string]struct {
		adopted, copied, otherCopied bool
		date                         int64
		removed                      bool
	}{
		"another copy was pulled": {copied: true, otherCopied: true, date: 1},
		"a new image was pulled":  {copied: true, date: 1, removed: true},
		"pushed after that pull":  {adopted: true, date: 30},
		"pushed before that pull": {adopted: true, date: 1, removed: true},
	} {
		tag := &Tag{Name: "a", Adopted: c.adopted, Copied: c.copied, Pushed: 10, Origin: c.date, Date: c.date, Pulled: Never}
		other := &Tag{Name: "b", Adopted: c.adopted, Copied: c.otherCopied, Pushed: 10, Origin: 2, Date: 2, Pulled: 20, PulledWall: 20}
		Judge([]*metav1.RetentionRule{rule}, []*Tag{tag, other}, 100, func() {})
		if tag.Remove != c.removed || other.Remove {
			t.Errorf("%s: got %v and %v", name, tag.Verdict, other.Verdict)
		}
	}
}
