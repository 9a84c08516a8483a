package outdated

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forkedHistory leaves the common history at index 5 and time 500, and ends with a change at index 9.
func forkedHistory(began int64) succession.History {
	end := succession.Moment{Index: 9, Time: began + 100}
	return succession.History{Last: end, Changed: end, Timelines: []succession.Timeline{
		{Moment: succession.Moment{Time: 100}}, {Moment: succession.Moment{Index: 5, Time: began}, Previous: 500},
	}}
}

func TestTwoHistoriesAndAMissingRevocation(t *testing.T) {
	for name, c := range map[string]struct {
		began, theirs, ours int64
		reported, pauses    bool
	}{
		"only in the original":          {began: 600, theirs: 650, ours: 400, pauses: true},
		"and a later one in this":       {began: 600, theirs: 650, ours: 850, pauses: true},
		"only in a later clone":         {began: 1000, theirs: 1050, ours: 400, reported: true},
		"in a clone that started first": {began: 790, theirs: 850, ours: 400, reported: true},
		"before they diverged":          {began: 600, theirs: 400, ours: 400},
		"and one only in this later":    {began: 600, theirs: 400, ours: 850},
	} {
		system := &metav1.System{ClusterId: "own", Incarnation: 1}
		own := ownHistory{History: forkedHistory(800), system: system, log: textLog("........c"), revoked: c.ours}
		other := head{History: forkedHistory(c.began), Incarnation: 1, Revoked: c.theirs, cluster: "own"}
		f := evaluate(Location{}, records{marker: owner.OwnershipOf(system), heads: map[string]head{"h": other}}, own, finding{}, false)
		g := New(t.Context(), Config{Node: soloNode{signtest.NewRegistry(t).Solo}})
		s := g.update(func(s *state) { s.findings = newFindings(s.cluster, []finding{f}) })
		if s.isOutdated() != c.pauses {
			t.Errorf("%s: got the pause %q", name, s.findings.Pause)
		}
		if s.isOutdated() {
			if advice := s.pauseAdvice(); s.findings.missingRevocation() == 0 || !strings.Contains(advice, "Keeping the other loses") {
				t.Errorf("%s: got the revocation %d and the advice %q", name, s.findings.missingRevocation(), advice)
			}
			continue
		}
		problem := g.problem(t.Context()).Error()
		if !strings.Contains(problem, "two histories") || strings.Contains(problem, "revoked credentials work") != c.reported {
			t.Errorf("%s: got %q", name, problem)
		}
	}
}

func TestAStandbyAwaitsNoRevocationOfAClone(t *testing.T) {
	running := func(index uint64) succession.History {
		last := succession.Moment{Index: index, Time: int64(index) * 100}
		return succession.History{Last: last, Changed: last, Timelines: forkedHistory(0).Timelines[:1]}
	}
	at := func(h succession.History, revoked int64) head {
		return head{History: h, Incarnation: 1, Revoked: revoked, cluster: "own"}
	}
	for name, c := range map[string]struct {
		index uint64
		heads map[string]head
		want  int64
	}{
		"the leader":             {5, map[string]head{"a": at(running(7), 700)}, 700},
		"the next leader":        {5, map[string]head{"a": at(running(5), 0), "b": at(forkedHistory(600), 700)}, 700},
		"a successor":            {5, map[string]head{"a": {Revoked: 700, cluster: "next"}}, 700},
		"a clone":                {7, map[string]head{"b": at(forkedHistory(600), 700)}, 0},
		"a clone of an idle one": {5, map[string]head{"a": at(running(7), 0), "b": at(forkedHistory(600), 700)}, 0},
		"the leader of a clone":  {5, map[string]head{"a": at(running(7), 650), "b": at(forkedHistory(600), 700)}, 650},
	} {
		own := ownHistory{History: running(c.index), system: &metav1.System{ClusterId: "own", Incarnation: 1}}
		if got := own.awaitedRevocation(c.heads); got != c.want {
			t.Errorf("%s: got %d, expected %d", name, got, c.want)
		}
	}
}

func TestALaterRevocationDoesNotHideOneFromBeforeTheClone(t *testing.T) {
	for first, pauses := range map[string]bool{"[400, 650]": true, "[400, 820]": false} {
		system := &metav1.System{ClusterId: "own", Incarnation: 1}
		own := ownHistory{History: forkedHistory(800), system: system, log: textLog("........c"), revoked: 400}
		other := head{History: forkedHistory(600), Incarnation: 1, Revoked: 850, cluster: "own"}
		signtest.Must(t, json.Unmarshal([]byte(`{"first_revoked": `+first+`}`), &other))
		f := evaluate(Location{}, records{marker: owner.OwnershipOf(system), heads: map[string]head{"h": other}}, own, finding{}, false)
		if pause := newFindings(succession.Cluster{}, []finding{f}).Pause; (pause != "") != pauses {
			t.Errorf("%s: got the pause %q", first, pause)
		}
	}
}

func TestAnyChangeBeforeFinalizationMayBeARevocation(t *testing.T) {
	finalizedAt5 := forkedHistory(600).Timelines[1:]
	for name, c := range map[string]struct {
		version   uint32
		end       uint64
		timelines []succession.Timeline
		want      int64
	}{
		"not finalized":        {11, 4, nil, 900},
		"nothing is missing":   {11, 9, nil, 0},
		"finalized later":      {11, 4, finalizedAt5, 900},
		"finalized in the log": {11, 6, finalizedAt5, 0},
		"finalized":            {12, 4, finalizedAt5, 0},
	} {
		p := Progress{History: succession.History{Changed: succession.Moment{Index: 9, Time: 900}, Timelines: c.timelines}}
		if _, got := p.MissingRevocation(&metav1.System{Version: c.version}, backup.Position{Index: c.end}, 0); got != c.want {
			t.Errorf("%s: got %d, expected %d", name, got, c.want)
		}
	}
}

func TestAStateBeforeFinalizationLacksAChangeOfAccess(t *testing.T) {
	const access = `{"possibly_revoked": {"index": 4, "time": 400}}`
	for name, c := range map[string]struct {
		log     textLog
		cluster string
		fields  string
		want    int64
	}{
		"behind":           {"c..", "own", access, 400},
		"only pushes":      {"c..", "own", `{}`, 0},
		"has the change":   {"c..c.", "own", access, 0},
		"in a successor":   {"c..c.", "next", access, 400},
		"after finalizing": {"c..", "own", `{"revoked": 650}`, 650},
	} {
		h := head{History: forkedHistory(600), Incarnation: 1, cluster: c.cluster}
		signtest.Must(t, json.Unmarshal([]byte(c.fields), &h))
		heads := map[string]head{"h": h}
		own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1, Version: 11}}
		own.Last = succession.Moment{Index: uint64(len(c.log)), Time: int64(len(c.log)) * 100}
		if got := own.awaitedRevocation(heads); got != c.want {
			t.Errorf("%s: a standby got %d, expected %d", name, got, c.want)
		}
		own.log = c.log
		if got := evaluate(Location{}, records{heads: heads}, own, finding{}, false).missingRevocation; got != c.want {
			t.Errorf("%s: a cluster got %d, expected %d", name, got, c.want)
		}
	}
}

func TestAStandbyBeforeFinalizationIgnoresAFinalizedClone(t *testing.T) {
	h := head{History: forkedHistory(600), Incarnation: 1, Revoked: 650, cluster: "own"}
	own := ownHistory{system: &metav1.System{ClusterId: "own", Incarnation: 1, Version: 11}}
	own.Last = succession.Moment{Index: 7, Time: 700}
	if got := own.awaitedRevocation(map[string]head{"h": h}); got != 0 {
		t.Errorf("got %d", got)
	}
}

func TestRoutineCommandsAreNoChangesOfAccess(t *testing.T) {
	for c, want := range map[*metav1.Command]bool{
		{Kind: &metav1.Command_IssueSecret{IssueSecret: &metav1.IssueSecret{Secret: &metav1.Secret{Traded: true}}}}: false,

		{Kind: &metav1.Command_IssueSecret{IssueSecret: &metav1.IssueSecret{RevokeOthers: true}}}: true,
		{Kind: &metav1.Command_IssueSecret{IssueSecret: &metav1.IssueSecret{OthersExpire: 1}}}:    true,
		{Kind: &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Seen: 1}}}:      false,
		{Kind: &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{}}}:             true,
		{Kind: &metav1.Command_NotePassword{NotePassword: &metav1.NotePassword{}}}:                false,
	} {
		if got := canRevoke(c); got != want {
			t.Errorf("%v: got %v", c, got)
		}
	}
}

func TestAStandbyHasANoticeOnlyBeforeFinalization(t *testing.T) {
	for version, want := range map[uint32]int{11: 1, 12: 0} {
		if got := StandbyNotices(&metav1.System{Version: version}); len(got) != want {
			t.Errorf("version %d: got %q", version, got)
		}
	}
}
