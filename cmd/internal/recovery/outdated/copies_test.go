package outdated

import (
	"context"
	"io/fs"
	"iter"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRevocationsOfCopiesAreReportedUntilAccepted(t *testing.T) {
	site := &metav1.Restored{ClusterId: "site", Incarnation: 2, Failover: true, Earlier: []*metav1.Restored{{ClusterId: "first"}}}
	own := ownHistory{system: &metav1.System{ClusterId: "own", Life: "guest-a.b", Restored: site}}
	own.system.CopyRevocations = []*metav1.CopyRevocation{
		{ClusterId: "accepted", WallTime: 20, Accepted: true}, {ClusterId: "again", WallTime: 19, Accepted: true},
	}
	for name, c := range map[string]struct {
		cluster, source, life string
		want                  bool
	}{
		"restored":             {"copy", "own", "", true},
		"accepted":             {"accepted", "own", "", false},
		"after the acceptance": {"again", "own", "", true},
		"before a failover":    {"copy", "site", "", true},
		"before a restore":     {"copy", "first", "", false},
		"this cluster":         {"own", "site", "", false},
		"a guest":              {"own.guests", "site", "guest-a.guest-c", true},
		"a guest that it was":  {"own.guests", "site", "guest-a", false},
		"the site was a guest": {"site.guests", "first", "guest-d", false},
		"an unrelated guest":   {"other.guests", "", "guest-e", false},
	} {
		h := head{cluster: c.cluster, Life: c.life, Incarnation: 2, Revoked: 20, Restored: map[string]int64{c.source: 1}}
		if got := own.copyRevocations([]head{h}); (len(got) == 1) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestADrillIsReportedOnlyIfItMayHaveReplacedTheCluster(t *testing.T) {
	for name, c := range map[string]struct {
		restored             int64
		backupsOff, reported bool
	}{
		"next to the running cluster":   {50, false, false},
		"next to the idle cluster":      {350, false, false},
		"during an outage":              {150, false, true},
		"production without backups":    {50, true, true},
		"without backups, in an outage": {150, true, true},
	} {
		own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}, backupsOff: c.backupsOff}
		own.Timelines = []succession.Timeline{{Previous: 100, Moment: succession.Moment{Time: 200}}}
		own.Last.Time = 300
		h := head{cluster: "copy", Incarnation: 2, Drill: true, Revoked: c.restored + 1, Restored: map[string]int64{"own": c.restored}}
		reported, pauses := len(own.copyRevocations([]head{h})) == 1, own.missedRevocationOf(h)
		if reported != c.reported || pauses {
			t.Errorf("%s: reported is %v, and pauses is %v", name, reported, pauses)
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
