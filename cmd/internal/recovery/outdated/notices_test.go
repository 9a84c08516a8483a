package outdated

import (
	"context"
	"io/fs"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRecentRevocationsOfCopiesAreReported(t *testing.T) {
	daysAgo := func(n int) int64 { return time.Now().AddDate(0, 0, -n).UnixNano() }
	site := &metav1.Restored{ClusterId: "site", Incarnation: 2, Failover: true, Earlier: []*metav1.Restored{{ClusterId: "first"}}}
	own := ownHistory{system: &metav1.System{ClusterId: "own", Life: "guest-a.b", Restored: site}}
	own.Timelines = []succession.Timeline{{Previous: daysAgo(50), Moment: succession.Moment{Time: daysAgo(10)}}}
	for name, c := range map[string]struct {
		cluster, source, life string
		age                   int
		want                  bool
	}{
		"restored":             {"copy", "own", "", 1, true},
		"expired":              {"copy", "own", "", 60, false},
		"during a long outage": {"copy", "own", "", 40, true},
		"before a failover":    {"copy", "site", "", 1, true},
		"before a restore":     {"copy", "first", "", 1, false},
		"this cluster":         {"own", "site", "", 1, false},
		"a guest":              {"own.guests", "site", "guest-a.guest-c", 1, true},
		"a guest that it was":  {"own.guests", "site", "guest-a", 1, false},
		"the site was a guest": {"site.guests", "first", "guest-d", 1, false},
		"an unrelated guest":   {"other.guests", "", "guest-e", 1, false},
	} {
		h := head{cluster: c.cluster, Life: c.life, Incarnation: 2, Revoked: daysAgo(c.age), Restored: map[string]int64{c.source: 1}}
		if got := own.reportsRevocationOf(h); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// deniedHead has an unreadable head, and the head of a canceled restore.
type deniedHead struct{ blobs.Archive }

func (deniedHead) List(context.Context, string, string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		if yield(blobs.Object{Key: headName("denied", "w", 1)}, nil) {
			yield(blobs.Object{Key: headName("restored", "w", 1)}, nil)
		}
	}
}

func (deniedHead) Get(_ context.Context, name string) ([]byte, error) {
	if strings.Contains(name, "denied") {
		return nil, fs.ErrPermission
	}
	return []byte(`{"incarnation": 2, "revoked": 20, "restored": {"own": 10}}`), nil
}

func TestAnUnreadableHeadHidesNoOther(t *testing.T) {
	c := copies{heads: map[string]head{}}
	c.read(t.Context(), deniedHead{})
	if len(c.heads) != 1 || c.unreadable == nil {
		t.Errorf("got %v, %v", c.heads, c.unreadable)
	}
	var f finding
	f.addOtherClusters(t.Context(), deniedHead{}, ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}}, finding{})
	if f.Successor.Cause != succession.Canceled || !f.othersUnread {
		t.Errorf("got the cause %q, and the retry %v", f.Successor.Cause, f.othersUnread)
	}
}

// deniedFolder has a folder of heads that belongs to another user.
type deniedFolder struct{ blobs.Archive }

func (deniedFolder) List(context.Context, string, string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) { yield(blobs.Object{}, fs.ErrPermission) }
}

func TestAnUnreadableFolderIsReported(t *testing.T) {
	c := copies{heads: map[string]head{"earlier": {}}}
	c.read(t.Context(), deniedFolder{})
	if len(c.heads) != 1 || c.unreadable == nil {
		t.Errorf("got %v, %v", c.heads, c.unreadable)
	}
}
