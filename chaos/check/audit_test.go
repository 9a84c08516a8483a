package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// auditedRun is a run of two nodes. Both trails contain the changes, but second may modify one of them.
type auditedRun struct {
	asks    []Ask
	changes []Change
	second  func(*Trail)
	effects []Effect
	trimmed bool
}

// The requests of goodAudit, in order. Each request's ID is its number.
const (
	askBlob = iota
	askPush
	askAgain
	askMove
	askUntag
	askDelete
	askRefused
	askLost
	askLock
)

func goodAudit() *auditedRun {
	r := &auditedRun{second: func(*Trail) {}}
	ask := func(a Ask, changes ...Change) {
		i := len(r.asks)
		if a.Call, a.Return = time.Duration(10*i), time.Duration(10*i+5); a.Subject == "" {
			a.Request, a.Repository = fmt.Sprint(i), "r"
		}
		r.asks = append(r.asks, a)
		for step, c := range changes {
			c.Place, c.Request, c.Repository, c.Outcome = Place{uint64(i + 1), uint64(step)}, a.Request, a.Repository, "accepted"
			r.changes = append(r.changes, c)
		}
	}
	a, b := []string{"a"}, []string{"b"}
	ask(Ask{Action: "blob.push", Digest: "L", Outcome: Done}, Change{Action: "repository.create"}, Change{Action: "blob.push", Digest: "L"})
	ask(Ask{Action: "manifest.push", Digest: "X", Tags: []string{"b", "a"}, Outcome: Done},
		Change{Action: "manifest.push", Digest: "X"}, Change{Action: "tag.push", Tags: a, Digest: "X"}, Change{Action: "tag.push", Tags: b, Digest: "X"})
	ask(Ask{Action: "manifest.push", Digest: "X", Outcome: Done})
	ask(Ask{Action: "manifest.push", Digest: "Y", Tags: a, Outcome: Unknown},
		Change{Action: "manifest.push", Digest: "Y"}, Change{Action: "tag.push", Tags: a, Digest: "Y", Before: "X"})
	ask(Ask{Action: "tag.delete", Tags: a, Outcome: Done}, Change{Action: "tag.delete", Tags: a, Before: "Y"})
	ask(Ask{Action: "manifest.delete", Digest: "X", Outcome: Done},
		Change{Action: "tag.delete", Tags: b, Before: "X"}, Change{Action: "manifest.delete", Before: "X"})
	ask(Ask{Action: "tag.delete", Tags: a, Outcome: Refused})
	ask(Ask{Action: "blob.mount", Digest: "M", Outcome: Unknown})
	ask(Ask{Action: "lock.acquire", Subject: "l", Token: askLock + 1, Outcome: Done}, Change{Action: "lock.acquire", Subject: "l"})
	r.then(Change{Action: "lock.release", Subject: "l", Method: "system"})
	r.then(Change{Action: "gc.end"})
	return r
}

func (r *auditedRun) then(c Change) {
	c.Place = Place{Revision: r.changes[len(r.changes)-1].Revision + 1}
	r.changes = append(r.changes, c)
}

func (r *auditedRun) record(ask, step uint64) *Change {
	return &r.changes[slices.IndexFunc(r.changes, func(c Change) bool { return c.Place == Place{ask + 1, step} })]
}

func (r *auditedRun) drop(ask, step uint64) {
	r.changes = slices.DeleteFunc(r.changes, func(c Change) bool { return c.Place == Place{ask + 1, step} })
}

func TestAuditTrailIsComparedWithClientsAndNodes(t *testing.T) {
	one := func(mutate func(*Trail)) func(*auditedRun) { return func(r *auditedRun) { r.second = mutate } }
	late := func(t *Trail) {
		t.Changes = t.Changes[3:]
		t.Changes[0] = Change{Place: t.Changes[0].Place, Action: "audit.start", User: "system:audit"}
	}
	for name, c := range map[string]struct {
		want  string // empty if no violation is expected
		spoil func(*auditedRun)
	}{
		"good":                 {"", func(*auditedRun) {}},
		"unknown and late":     {"", func(r *auditedRun) { r.asks[askMove].Call, r.asks[askMove].Return = 0, 1 }},
		"read before gc ended": {"", one(func(t *Trail) { t.Changes = t.Changes[:len(t.Changes)-1] })},
		"wiped early":          {"", one(func(t *Trail) { t.Changes, t.Gone = t.Changes[:3], true })},
		"joined after a trim":  {"", func(r *auditedRun) { r.second, r.trimmed = late, true }},
		"restored":             {"", one(func(t *Trail) { t.Changes[len(t.Changes)-1].Action = "cluster.restore" })},
		"restored without all": {"it lacks 8", one(func(t *Trail) {
			t.Changes = t.Changes[:3]
			t.Changes[2] = Change{Place: Place{2, 0}, Action: "cluster.restore"}
		})},
		"begins late":            {"it lacks 4", one(late)},
		"ends early":             {"it lacks 1", one(func(t *Trail) { t.Changes = t.Changes[:9] })},
		"empty":                  {"it lacks 10", one(func(t *Trail) { t.Changes = nil })},
		"hole in a copy":         {"it lacks 1", one(func(t *Trail) { t.Changes, t.Gone = slices.Delete(t.Changes, 5, 6), true })},
		"line twice":             {"twice or out of order", one(func(t *Trail) { t.Changes = slices.Insert(t.Changes, 2, t.Changes[2]) })},
		"lines swapped":          {"twice or out of order", one(func(t *Trail) { slices.Reverse(t.Changes[3:5]) })},
		"another user":           {"another node", one(func(t *Trail) { t.Changes[2].User = "ann" })},
		"a gap that is admitted": {"has lost changes", func(r *auditedRun) { r.then(Change{Action: "audit.gap", User: "system:audit"}) }},
		"only in the ledger":     {"the ledger", func(r *auditedRun) { r.effects = []Effect{{Subject: "node"}} }},
		"missing everywhere":     {"acknowledged and not recorded", func(r *auditedRun) { r.drop(askUntag, 0) }},
		"pushed anew in silence": {"acknowledged and not recorded", func(r *auditedRun) { r.asks[askAgain].Call, r.asks[askAgain].Return = 100, 101 }},
		"refused":                {"refused and recorded", func(r *auditedRun) { r.asks[askUntag].Outcome = Refused }},
		"done twice":             {"is recorded as", func(r *auditedRun) { r.then(*r.record(askBlob, 1)) }},
		"unknown twice":          {"is recorded as", func(r *auditedRun) { r.asks[askBlob].Outcome = Unknown; r.then(*r.record(askBlob, 1)) }},
		"one tag of two":         {"is recorded as", func(r *auditedRun) { r.drop(askPush, 2) }},
		"another action":         {"is recorded as", func(r *auditedRun) { r.record(askBlob, 1).Action = "blob.mount" }},
		"another digest":         {"is recorded as", func(r *auditedRun) { r.record(askBlob, 1).Digest = "M" }},
		"another repository":     {"is recorded as", func(r *auditedRun) { r.asks[askBlob].Repository = "s" }},
		"another digest before":  {"does not follow", func(r *auditedRun) { r.record(askMove, 1).Before = "" }},
		"tag without manifest":   {"does not follow", func(r *auditedRun) { r.drop(askMove, 0) }},
		"tag goes in silence":    {"does not follow", func(r *auditedRun) { r.drop(askDelete, 0) }},
		"never created":          {"does not follow", func(r *auditedRun) { r.drop(askBlob, 0) }},
		"unasked":                {"nobody asked", func(r *auditedRun) { r.then(Change{Action: "manifest.delete", Repository: "r", Before: "Y"}) }},
		"against real time":      {"comes after it", func(r *auditedRun) { r.asks[askDelete].Call, r.asks[askDelete].Return = 36, 37 }},
		"another grant":          {"grant of token", func(r *auditedRun) { r.asks[askLock].Token++ }},
		"unasked release":        {"recorded 1 times", func(r *auditedRun) { r.then(Change{Action: "lock.release", Subject: "l"}) }},
		"silent release":         {"recorded 0 times", func(r *auditedRun) { r.asks[askLost] = Ask{Action: "lock.release", Subject: "l", Outcome: Done} }},
	} {
		r, audit := goodAudit(), NewAudit()
		c.spoil(r)
		second := Trail{Node: "n2", Changes: slices.Clone(r.changes)}
		r.second(&second)
		audit.Add(second)
		audit.Add(Trail{Node: "n1", Changes: r.changes})
		got := (&Outcomes{Findings: audit.Findings(r.asks, r.effects, r.trimmed)}).Violations()
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}

func TestAuditOfConfigurationRetentionAndAdminCalls(t *testing.T) {
	revoke := func(id string, outcome Outcome) Ask {
		return Ask{Request: id, Action: "secret.revoke", Admin: true, Outcome: outcome, Call: 200, Return: 205}
	}
	revoked, expired := Change{Action: "secret.revoke", Request: "a"}, Change{Action: "manifest.delete", Repository: "r", Before: "Y"}
	for name, c := range map[string]struct {
		want, retained string
		configured     uint64
		asks           []Ask
		changes        []Change
	}{
		"configuration":    {configured: 100, changes: []Change{revoked}},
		"later change":     {want: "nobody asked", configured: 1, changes: []Change{revoked}},
		"retention":        {retained: "r", changes: []Change{expired}},
		"expired twice":    {want: "does not follow", retained: "r", changes: []Change{expired, expired}},
		"other repository": {want: "nobody asked", retained: "s", changes: []Change{expired}},
		"retried call":     {asks: []Ask{revoke("a", Unknown), revoke("b", Done)}, changes: []Change{revoked}},
		"unrecorded call":  {want: "not recorded", asks: []Ask{revoke("a", Unknown), revoke("b", Done)}},
		"rotation": {asks: []Ask{{Request: "a", Action: "secret.issue", Admin: true, Outcome: Unknown}},
			changes: []Change{revoked, {Action: "secret.issue", Request: "a"}}},
		"denied call":    {want: "refused and recorded", asks: []Ask{revoke("a", Refused)}, changes: []Change{revoked}},
		"recorded twice": {want: "is recorded as", asks: []Ask{revoke("a", Done)}, changes: []Change{revoked, revoked}},
	} {
		r, audit := goodAudit(), NewAudit()
		audit.Configured, audit.Retained = c.configured, c.retained
		for _, change := range c.changes {
			r.then(change)
		}
		audit.Add(Trail{Node: "n1", Changes: r.changes})
		got := (&Outcomes{Findings: audit.Findings(append(r.asks, c.asks...), nil, false)}).Violations()
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
