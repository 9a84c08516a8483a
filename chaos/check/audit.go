package check

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Place is the position of a change in the replicated log.
type Place struct{ Revision, Step uint64 }

func (p Place) compare(o Place) int {
	return cmp.Or(cmp.Compare(p.Revision, o.Revision), cmp.Compare(p.Step, o.Step))
}

// Change is a record of a node's changes.jsonl, without its sequence number and hashes.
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
		c.Revision, c.Step, c.Action, c.Repository, c.tag(), c.Subject, shortDigest(c.Before), shortDigest(c.Digest), c.User, c.Request)
}

// Trail is one node's audit log, in file order.
type Trail struct {
	Node    string
	Changes []Change
	// Gone means that the node no longer exists and only copies of its files remain, so its trail may end early.
	Gone bool
}

// Audit checks I14: every node's audit trail contains each accepted change once, in order, and nothing else. Trails are
// added one at a time, because those of a long run do not fit in memory together.
type Audit struct {
	// Configured is the revision up to which an operator configured the cluster, without recorded requests.
	Configured uint64
	// Retained is the repository, if any, from which retention may delete. I19 checks those deletions.
	Retained string

	all   map[Place]*Change
	spans []span
	nodes Finding
}

// span summarizes a trail: it has count changes in the range (after, last].
type span struct {
	node        string
	after, last Place
	count       int
	gone        bool
}

// NewAudit returns an Audit with no trails.
func NewAudit() *Audit {
	return &Audit{all: map[Place]*Change{}, nodes: Finding{Rule: "I14 nodes", Text: "all audit trails have the ledger's changes, once and in order"}}
}

// Add compares a trail with the trails added before it.
func (a *Audit) Add(t Trail) {
	s, restored := span{node: t.Node, gone: t.Gone}, false
	for i, c := range t.Changes {
		a.nodes.Judged++
		restored = restored || c.Action == "cluster.restore"
		switch other := a.all[c.Place]; {
		case i == 0 && c.Action == "audit.start":
			s.after, s.last = c.Place, c.Place
		case c.User == "system:audit":
			a.nodes.violatef(t.Node, "it has lost changes: %s: %s", c.Action, c.Reason)
		case c.compare(s.last) <= 0:
			a.nodes.violatef(t.Node, "twice or out of order: %v comes after %d.%d", &c, s.last.Revision, s.last.Step)
		case restored: // later records belong to the restored cluster, to which no client writes
			if c.Repository != "" {
				a.nodes.violatef(t.Node, "after the restore nobody asked for %v", &c)
			}
		default:
			if other == nil {
				a.all[c.Place] = &c
			} else if !reflect.DeepEqual(*other, c) {
				a.nodes.violatef(t.Node, "it has %+v, another node %+v", c, *other)
			}
			s.last = c.Place
			s.count++
		}
	}
	a.spans = append(a.spans, s)
}

// Findings compares the trails with the clients' requests and with the cluster's event log. The effects and trimmed
// arguments have the same meaning as in Facts.
func (a *Audit) Findings(asks []Ask, effects []Effect, trimmed bool) []Finding {
	all := slices.SortedFunc(maps.Values(a.all), func(x, y *Change) int { return x.compare(y.Place) })
	clients, acknowledged := a.checkRequests(all, asks)
	upTo := func(p Place) int {
		i, _ := slices.BinarySearchFunc(all, p, func(c *Change, p Place) int { return cmp.Or(c.compare(p), -1) })
		return i
	}
	nodes := a.nodes
	for _, s := range a.spans {
		if !s.gone && s.last.compare(acknowledged) < 0 {
			s.last = acknowledged
		}
		if !trimmed { // otherwise a new node starts at the oldest retained event
			s.after = Place{}
		}
		if want := upTo(s.last) - upTo(s.after); s.count < want {
			nodes.violatef(s.node, "it lacks %d of the %d changes that others have up to revision %d", want-s.count, want, s.last.Revision)
		}
	}
	// The cluster keeps making changes of its own, so either list may be longer. Compare the common prefix.
	for i := 0; !trimmed && i < min(len(all), len(effects)); i++ {
		if c, e := all[i], effects[i]; c.Request != e.Request || c.Repository != e.Repo || c.tag() != e.Tag || !strings.HasPrefix(c.Subject, e.Subject) {
			nodes.violatef("all", "the trails have %v, the ledger %+v", c, e)
			break
		}
	}
	return []Finding{nodes, clients}
}
