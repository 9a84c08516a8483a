package outdated

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// textLog is a log without timelines. Entry n was written at the time n*100, and is a client change if it is a 'c'.
// An 'r' revokes a secret.
type textLog string

func (l textLog) State() (uint64, []byte) { return uint64(len(l)), nil }

func (l textLog) Entries(after uint64, _ int64) ([]meta.LogEntry, []byte, error) {
	if after >= uint64(len(l)) {
		return nil, nil, nil
	}
	c := backup.Tick()
	switch l[after] {
	case '?':
		return nil, nil, errors.New("compacted")
	case 'r':
		c.Kind = &metav1.Command_RevokeSecret{RevokeSecret: &metav1.RevokeSecret{}}
	case 'c':
		c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Method: "socket"}}
	}
	data, err := proto.Marshal(&metav1.Entry{WallTime: int64(after+1) * 100, Commands: []*metav1.Command{c}})
	return []meta.LogEntry{{Index: after + 1, Data: data}}, nil, err
}

func TestLastChangeInTheLog(t *testing.T) {
	idle := strings.Repeat(".", 3*scanEntries)
	for log, want := range map[string]uint64{"...": 0, "c.c" + idle: 3, "??.c" + idle: 4, "??" + idle: 2} {
		if got := new(changeSearch).last(textLog(log), uint64(len(log)), backup.DescribeEntry); got.Index != want {
			t.Errorf("%.10s: got %v, expected index %d", log, got, want)
		}
	}
}

func TestLastChangeOfAccessInTheLog(t *testing.T) {
	for log, want := range map[textLog]int64{"c.c": 0, "r.rc.": 300, "??c": 0} {
		if got := new(changeSearch).last(log, uint64(len(log)), changesAccess); got.Time != want {
			t.Errorf("%s: got %v, expected the time %d", log, got, want)
		}
	}
}

func TestRecordsWithoutTimelines(t *testing.T) {
	end := func(index uint64, wall int64) backup.Position {
		return backup.Position{Incarnation: 1, Index: index, WallTime: wall, Entry: "other"}
	}
	idle := map[string]head{"h": {Incarnation: 1, History: succession.History{
		Last: succession.Moment{Index: 9, Time: 150}, Changed: succession.Moment{Index: 1, Time: 100},
	}}}
	pushed := end(12, 170)
	pushed.ChangedIndex, pushed.ChangedWallTime = 11, 160
	restored := owner.Ownership{Cluster: "next", Incarnation: 2}
	for name, c := range map[string]struct {
		log     textLog
		role    succession.Role
		records records
		pause   succession.Cause
		split   bool
	}{
		"reverted":                         {log: "c..", records: records{archived: end(9, 150)}, pause: succession.NewerBackups},
		"reverted, and caught up":          {log: "c...", records: records{position: end(3, 0)}, pause: succession.NewerMarker},
		"pushes at a later index":          {log: "c..c", records: records{position: end(3, 0)}, split: true},
		"pushes at a later time":           {log: "c.c", records: records{archived: end(9, 150)}, split: true},
		"a clone that ran later":           {log: "c...", records: records{archived: end(3, 900)}, split: true},
		"an idle copy":                     {log: "c..", records: records{archived: end(9, 150), heads: idle}},
		"a rollback after the last head":   {log: "c..", records: records{archived: end(99, int64(time.Hour)), heads: idle}, pause: succession.NewerBackups},
		"a position of an earlier release": {log: "c..", records: records{position: end(12, 0), heads: idle}, pause: succession.NewerMarker},
		"a push after the last head":       {log: "c..", records: records{archived: pushed, heads: idle}, pause: succession.NewerBackups},
		"a region with a wrong bucket":     {log: "c", role: succession.Regional, records: records{marker: restored}},
		"a restore in a different region": {
			log: "c", role: succession.Regional, records: records{marker: restored, archived: backup.Position{Incarnation: 1, Index: 1}},
			pause: succession.Replaced,
		},
	} {
		own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}, log: c.log}
		own.Changed = new(changeSearch).last(c.log, uint64(len(c.log)), backup.DescribeEntry)
		f := evaluate(Location{Role: c.role}, c.records, own, finding{}, false)
		d := newFindings(succession.Cluster{}, []finding{f})
		if d.Pause != c.pause || strings.Contains(d.Problem, "two histories") != c.split {
			t.Errorf("%s: got the pause %q and the problem %q", name, d.Pause, d.Problem)
		}
	}
}

func TestAWitnessedTakeoverStaysWitnessed(t *testing.T) {
	own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}, log: textLog("c")}
	var f finding
	for i, r := range []records{
		{marker: owner.OwnershipOf(own.system)},
		{marker: owner.Ownership{Cluster: "drill", Incarnation: 2}},
		{markerErr: blobs.ErrUnavailable},
		{marker: owner.Ownership{Cluster: "drill", Incarnation: 2}},
		{marker: owner.Ownership{Cluster: "second drill", Incarnation: 2}},
	} {
		f = evaluate(Location{}, r, own, f, true)
		if d := newFindings(succession.Cluster{}, []finding{f}); d.Pause != "" || (d.Conflict != nil) != (i > 0) {
			t.Errorf("reading %d: got the pause %q and the problem %q", i, d.Pause, d.Problem)
		}
	}
}

func TestAWitnessOutlastsARestart(t *testing.T) {
	own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1}, log: textLog("c")}
	for _, c := range []struct {
		successor string
		stopped   time.Duration
		pause     succession.Cause
	}{{"restored", time.Hour, ""}, {"restored", 2 * retiredAfter, succession.Replaced}, {"own", 2 * retiredAfter, ""}} {
		last := head{Incarnation: 1, Witnessed: c.successor + "/2", Written: time.Now().Add(-c.stopped)}
		r := records{marker: owner.Ownership{Cluster: c.successor, Incarnation: 2}, heads: map[string]head{"h": last}}
		f := evaluate(Location{}, r, own, finding{}, false)
		if d := newFindings(succession.Cluster{}, []finding{f}); d.Pause != c.pause {
			t.Errorf("%+v: got the pause %q", c, d.Pause)
		}
	}
}

func TestBackupsOfALaterIncarnationAreReported(t *testing.T) {
	for incarnation, reported := range map[uint64]bool{1: false, 2: true} {
		var g Guard
		f := finding{records: records{archived: backup.Position{Incarnation: incarnation}}}
		g.state.Store(&state{self: owner.Ownership{Incarnation: 1}, findings: newFindings(succession.Cluster{}, []finding{f})})
		if err := g.CheckBackups(); (err != nil) != reported {
			t.Errorf("incarnation %d: got %v", incarnation, err)
		}
	}
}

func TestANewLocationIsCompared(t *testing.T) {
	if !new(Guard).isComparisonDue(&state{findings: &findings{}}, Location{Name: "added"}) {
		t.Error("no comparison is due")
	}
}

func TestFailoverCauseIsThatOfTheReplica(t *testing.T) {
	if succession.FailedOver != replica.FailoverCause {
		t.Errorf("got %q, expected %q", succession.FailedOver, replica.FailoverCause)
	}
}

func TestAFailoverAlsoReplacesTheRestoresOfTheOldSite(t *testing.T) {
	r := records{
		marker:  owner.Ownership{Cluster: "new site"},
		replica: replica.Marker{Failover: &replica.Failover{From: owner.Ownership{Cluster: "old site"}}},
	}
	for id, want := range map[string]succession.Cause{"restored": succession.FailedOver, "new site": ""} {
		system := &metav1.System{ClusterId: id, Incarnation: 2, Restored: &metav1.Restored{ClusterId: "old site"}}
		f := evaluate(Location{Role: succession.Replica}, r, ownHistory{system: system, log: textLog("c")}, finding{}, false)
		if f.Successor.Cause != want {
			t.Errorf("%s: got %q", id, f.Successor.Cause)
		}
	}
}
