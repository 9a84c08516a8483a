package check

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Place is where a change stands in the log.
type Place struct{ Revision, Step uint64 }

func (p Place) compare(o Place) int {
	return cmp.Or(cmp.Compare(p.Revision, o.Revision), cmp.Compare(p.Step, o.Step))
}

// Change is a line of a node's changes.jsonl, without its number and hashes.
type Change struct {
	Place
	Action, Repository      string
	Tags                    []string
	Digest, Before, Subject string
	Request                 string `json:"request_id"`

	Timestamp, Outcome, User, Method, Credential, Rule, IP, Node, Reason string
}

func (c *Change) tag() string { return strings.Join(c.Tags, ",") }

func (c *Change) String() string {
	return fmt.Sprintf("%d.%d %s %s:%s%s, from %q to %q, by %s in request %q",
		c.Revision, c.Step, c.Action, c.Repository, c.tag(), c.Subject, short(c.Before), short(c.Digest), c.User, c.Request)
}

// Trail is the changes in the files of one node, in their order.
type Trail struct {
	Node    string
	Changes []Change
	// Gone is a node of which only copies are left: its trail may end anywhere.
	Gone bool
}

// Audit judges I14: every accepted change is in every node's audit trail once, in order, and nothing else is. It takes trails
// one by one, since those of a long run do not fit into memory together.
type Audit struct {
	all   map[Place]*Change
	spans []span
	nodes Finding
}

// span is what is kept of a trail: it has count changes after one place, up to and with another.
type span struct {
	node        string
	after, last Place
	count       int
	gone        bool
}

// NewAudit has no trail yet.
func NewAudit() *Audit {
	return &Audit{all: map[Place]*Change{}, nodes: Finding{Rule: "I14 nodes", Text: "all audit trails have the ledger's changes, once and in order"}}
}

// Add holds a trail against those before it.
func (a *Audit) Add(t Trail) {
	s, restored := span{node: t.Node, gone: t.Gone}, false
	for i, c := range t.Changes {
		a.nodes.Judged++
		restored = restored || c.Action == "cluster.restore"
		switch other := a.all[c.Place]; {
		case i == 0 && c.Action == "audit.start":
			s.after, s.last = c.Place, c.Place
		case c.User == "system:audit":
			a.nodes.broken(t.Node, "it has lost changes: %s: %s", c.Action, c.Reason)
		case c.compare(s.last) <= 0:
			a.nodes.broken(t.Node, "twice or out of order: %v comes after %d.%d", &c, s.last.Revision, s.last.Step)
		case restored: // another cluster from here on, to which no client writes
			if c.Repository != "" {
				a.nodes.broken(t.Node, "after the restore nobody asked for %v", &c)
			}
		default:
			if other == nil {
				a.all[c.Place] = &c
			} else if !reflect.DeepEqual(*other, c) {
				a.nodes.broken(t.Node, "it has %+v, another node %+v", c, *other)
			}
			s.last = c.Place
			s.count++
		}
	}
	a.spans = append(a.spans, s)
}

// Findings holds the trails against all that clients asked for, and against the ledger's events as Facts has them.
func (a *Audit) Findings(asks []Ask, effects []Effect, trimmed bool) []Finding {
	all := slices.SortedFunc(maps.Values(a.all), func(x, y *Change) int { return x.compare(y.Place) })
	clients, acknowledged := changesWereAsked(all, asks)
	upTo := func(p Place) int {
		i, _ := slices.BinarySearchFunc(all, p, func(c *Change, p Place) int { return cmp.Or(c.compare(p), -1) })
		return i
	}
	nodes := a.nodes
	for _, s := range a.spans {
		if !s.gone && s.last.compare(acknowledged) < 0 {
			s.last = acknowledged
		}
		if !trimmed { // else a new node begins with what the ledger still has
			s.after = Place{}
		}
		if want := upTo(s.last) - upTo(s.after); s.count < want {
			nodes.broken(s.node, "it lacks %d of the %d changes that others have up to revision %d", want-s.count, want, s.last.Revision)
		}
	}
	// The cluster's own changes never cease, so either may have been read with more of them.
	for i := 0; !trimmed && i < min(len(all), len(effects)); i++ {
		if c, e := all[i], effects[i]; c.Request != e.Request || c.Repository != e.Repo || c.tag() != e.Tag || !strings.HasPrefix(c.Subject, e.Subject) {
			nodes.broken("all", "the trails have %v, the ledger %+v", c, e)
			break
		}
	}
	return []Finding{nodes, clients}
}
