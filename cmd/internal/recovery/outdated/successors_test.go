package outdated

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestOnlyARevocationDuringAnOutageShowsACanceledRestore(t *testing.T) {
	const minute = int64(time.Minute)
	own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}}
	own.Timelines = []succession.Timeline{{Previous: 100 * minute, Moment: succession.Moment{Time: 200 * minute}}}
	own.Timelines = append(own.Timelines, succession.Timeline{Previous: 220 * minute, Moment: succession.Moment{Time: 225 * minute}})
	own.Last.Time = 300 * minute
	for name, c := range map[string]struct {
		source            string
		restored, revoked int64
		want              bool
	}{
		"canceled":                   {"own", 101, 102, true},
		"restored before the switch": {"own", 50, 150, true},
		"without a revocation":       {"own", 101, 0, false},
		"a drill":                    {"own", 50, 60, false},
		"a drill during a restart":   {"own", 50, 222, false},
		"revoked at the switch":      {"own", 50, 102, true},
		"revoked after the return":   {"own", 150, 250, false},
		"of another cluster":         {"other", 101, 102, false},
	} {
		h := head{Incarnation: 2, Revoked: c.revoked * minute, Restored: map[string]int64{c.source: c.restored * minute}}
		if got := own.missedRevocationOf(h); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestOnlyAnUnacceptedRevocationDuringTheOutagePauses(t *testing.T) {
	const hour = int64(time.Hour)
	own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}}
	own.Timelines = []succession.Timeline{{Previous: 3 * hour, Moment: succession.Moment{Time: 5 * hour}}}
	own.Last.Time = 6 * hour
	h := head{cluster: "copy", Incarnation: 2, Revoked: 2 * hour, Restored: map[string]int64{"own": hour}}
	h.Changed.Time = 4 * hour
	if own.missedRevocationOf(h) {
		t.Error("a push to a staging copy pauses the cluster")
	}
	h.Revoked = 4 * hour
	own.system.CopyRevocations = []*metav1.CopyRevocation{{ClusterId: "copy", WallTime: h.Revoked, Accepted: true}}
	if own.missedRevocationOf(h) {
		t.Error("an accepted revocation pauses the cluster")
	}
}

func TestAnOldStagingCopyShowsNoCanceledRestore(t *testing.T) {
	const day = int64(24 * time.Hour)
	for name, c := range map[string]struct {
		stopped, changed int64
		want             bool
	}{
		"in use since the restore": {50, 50, false},
		"idle since the restore":   {50, 9, true},
		"changed after the return": {10, 71, true},
	} {
		own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}}
		own.Timelines = []succession.Timeline{{Previous: c.stopped * day, Moment: succession.Moment{Time: 70 * day}}}
		own.Last.Time, own.Changed.Time = 71*day, c.changed*day
		h := head{Incarnation: 2, Revoked: 60 * day, Restored: map[string]int64{"own": 10 * day}}
		if got := own.missedRevocationOf(h); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		h.cluster, h.Drill = "copy", true
		if len(own.copyRevocations([]head{h})) != 1 {
			t.Errorf("%s: the revocation of an old drill during the outage is not reported", name)
		}
	}
}
