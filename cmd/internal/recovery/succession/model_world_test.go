package succession

import (
	"strings"
)

// The model has up to three copies of a cluster, and two stores. A log is a string with two bytes for each entry: its kind, and its
// time. No two entries have the same time, so comparing whole logs gives the truth against which the product's rules are checked.
// Reading a store and acting on the decision are one step.
const (
	entryStart  = 's' // the first entry of a term
	entryTick   = 't'
	entryChange = 'c' // a client change without a layer
	entryCommit = 'p' // the push of the uploaded layer
	entrySeal   = 'z' // the seal of the batch of the uploaded layer
	entryMark   = 'm' // retention marks the inherited layer
	entrySweep  = 'd' // the inherited layer was deleted
)

type modelLog string

func (l modelLog) has(kinds ...byte) bool { return strings.ContainsAny(string(l), string(kinds)) }

// after returns the entries of l that other lacks.
func (l modelLog) after(other modelLog) modelLog {
	for len(l) > 0 && strings.HasPrefix(string(other), string(l[:2])) {
		l, other = l[2:], other[2:]
	}
	return l
}

// hasChanges reports whether a part of a log has a push or a revocation, or has both marked and deleted a layer.
func (l modelLog) hasChanges() bool {
	return l.has(entryChange, entryCommit) || (l.has(entryMark) && l.has(entrySweep))
}

// design is the set of rules under test.
type design struct {
	table []rule
	// without names a rule outside the table that is removed.
	without string
}

// The rules outside the table, which packages meta, gc and outdated implement.
const (
	ruleSeal     = "an orphan needs a seal"
	ruleOwnSeal  = "a process seals only its own batch"
	ruleTimeline = "each term starts a timeline"
	ruleSweep    = "deleting a layer is a change"
	ruleWitness  = "a witnessed takeover does not pause"
	ruleCommand  = "only a command changes the owner"
	ruleGuest    = "a guest writes no head"
)

// history summarizes a log as package meta does.
func (d design) history(l modelLog) (h History) {
	var marked Moment
	for i := 0; i < len(l); i += 2 {
		previous := h.Last
		h.Last = Moment{Index: h.Last.Index + 1, Time: int64(l[i+1])}
		switch kind := l[i]; {
		case kind == entryStart && (i == 0 || d.without != ruleTimeline):
			h.Timelines = append(h.Timelines, Timeline{Moment{previous.Index, h.Last.Time}, previous.Time, h.Changed.Index})
		case kind == entryChange, kind == entryCommit:
			h.Changed = h.Last
		case kind == entryMark:
			marked = h.Last
		case kind == entrySweep && d.without != ruleSweep && marked.Index > h.Changed.Index:
			h.Changed = marked
		}
	}
	return h
}

// identity is a cluster's ID and incarnation.
type identity struct{ cluster, incarnation byte }

type modelCopy struct {
	// log is empty if the copy does not exist.
	log modelLog
	identity
	running, uploading bool
	// guest is true from a restore or a recovery until the copy takes ownership.
	guest, recovered bool
	// witnessed is the successor whose command the copy has seen.
	witnessed identity
}

// record is a head or the end of the backups.
type record struct {
	log modelLog
	identity
	activity Activity
}

type modelStore struct {
	owner   identity
	heads   [3]record
	backups record
}

type world struct {
	copies [3]modelCopy
	stores [2]modelStore
	// outage makes the second store unreachable.
	outage bool
	now    byte
	// chosen has a bit for each incarnation that an operator has chosen as the owner.
	chosen                  uint
	uploaded, orphanDeleted bool
}

func newWorld() (w world) {
	first := identity{cluster: 'a', incarnation: 1}
	w.copies[0] = modelCopy{identity: first, running: true}
	w.append(0, entryStart)
	w.append(0, entryChange)
	w.chosen = 1 << first.incarnation
	for i := range w.stores {
		w.stores[i].owner = first
	}
	return w
}

func (w *world) append(c int, kind byte) {
	w.now++
	w.copies[c].log += modelLog([]byte{kind, w.now})
}

func (w *world) wasChosen(id identity) bool { return w.chosen&(1<<id.incarnation) != 0 }

// reachable returns the stores that respond.
func (w *world) reachable() []modelStore {
	if w.outage {
		return w.stores[:1]
	}
	return w.stores[:]
}

var storeNames = [2]string{"first", "second"}

// successorOf returns the identity that has replaced a copy in a store, or zero.
func (s modelStore) successorOf(c modelCopy) (successor identity) {
	if !c.guest && s.owner.incarnation > c.incarnation {
		successor = s.owner
	}
	for _, head := range s.heads {
		if head.cluster == c.cluster && head.incarnation > max(c.incarnation, successor.incarnation) {
			successor = head.identity
		}
	}
	return successor
}

// decide collects the facts as package outdated does, and calls the product's functions.
func (d design) decide(w *world, c modelCopy) Decision {
	stores := []Store{{Name: storeNames[0], Role: Regional}, {Name: storeNames[1], Role: Regional}}
	ours := d.history(c.log)
	for i, s := range w.reachable() {
		facts := &stores[i]
		facts.Read, facts.Owner = true, Unrelated
		if s.owner == c.identity {
			facts.Owner = Self
		} else if s.owner.cluster == c.cluster {
			facts.Owner = Sibling
		}
		if next := s.successorOf(c); next != (identity{}) {
			facts.Successor = Successor{Cluster: string(next.cluster), Incarnation: uint64(next.incarnation), Cause: Replaced}
			facts.Successor.Witnessed = c.witnessed == next && d.without != ruleWitness
		}
		for _, head := range s.heads {
			if head.identity != c.identity {
				continue
			}
			if b, diverged := Compare(ours, d.history(head.log)); diverged {
				b.Activity = head.activity
				facts.Branches = append(facts.Branches, b)
			}
		}
		if s.backups.identity == c.identity && s.backups.log.after(c.log) != "" {
			facts.ForeignBackups = uint64(len(s.backups.log))
		}
	}
	return decide(d.table, Cluster{Recovered: c.recovered, Recorded: true, Paused: c.recovered && c.guest}, stores)
}

// turn is a copy that takes a step. Its decision is zero unless it runs.
type turn struct {
	design
	*world
	*modelCopy
	index    int
	decision Decision
}

// steps lists what can happen to a copy. A step returns false if it is not possible.
var steps = map[string]func(turn) bool{
	"start": func(t turn) bool {
		stopped := !t.running
		t.running = true
		t.append(t.index, entryStart)
		return stopped
	},
	"crash": func(t turn) bool {
		t.running, t.uploading = false, false
		return true
	},
	"clone": func(t turn) bool {
		return t.fork(modelCopy{identity: t.identity, guest: t.guest, recovered: t.recovered})
	},
	"recover": func(t turn) bool {
		return t.fork(modelCopy{identity: t.successor(t.cluster), guest: true, recovered: true})
	},
	"restore": func(t turn) bool { return t.fork(modelCopy{identity: t.successor(t.cluster + 1), guest: true}) },
	"tick":    func(t turn) bool { return t.logs(entryTick) },
	"change":  func(t turn) bool { return t.logs(entryChange) },
	"mark":    func(t turn) bool { return !t.log.has(entryMark) && t.logs(entryMark) },
	"sweep": func(t turn) bool {
		due := t.log.has(entryMark) && !t.log.has(entrySweep)
		return due && t.decision.Stores[storeNames[0]].Delete == Layers && t.logs(entrySweep)
	},
	"upload": func(t turn) bool {
		possible := t.running && !t.uploaded
		t.uploaded, t.uploading = true, true
		return possible
	},
	"commit": func(t turn) bool { return t.uploading && !t.log.has(entrySeal, entryCommit) && t.logs(entryCommit) },
	"seal": func(t turn) bool {
		mayName := t.uploading || (t.uploaded && t.without == ruleOwnSeal)
		return mayName && !t.log.has(entrySeal) && t.logs(entrySeal)
	},
	"delete orphan": func(t turn) bool { // It ignores the decision: this must be safe even if the copies do not detect each other.
		t.orphanDeleted = true
		proven := t.log.has(entrySeal) || (t.without == ruleSeal && !t.uploading)
		return t.running && t.uploaded && proven && !t.log.has(entryCommit)
	},
	"publish":        turn.publish,
	"take ownership": turn.takeOwnership,
	"discard": func(t turn) bool {
		t.identity = t.successor(t.cluster)
		t.command()
		return t.decision.Conflict != nil && !t.guest
	},
	"raise marker": func(t turn) bool {
		isSilent := t.stores[0].heads[0].activity == Silent
		descends := t.stores[0].owner.cluster == t.cluster && t.stores[0].owner.incarnation < t.incarnation
		t.stores[0].owner = t.identity
		return t.running && descends && (!t.guest || (t.without == ruleCommand && isSilent))
	},
	"outage": func(t turn) bool {
		t.outage = !t.outage
		return true
	},
	"wait": func(t turn) bool {
		for s := range t.stores {
			for c := range t.copies {
				head := &t.stores[s].heads[c]
				head.activity = max(Silent, head.activity-1)
			}
		}
		return true
	},
}

func (t turn) logs(kind byte) bool {
	t.append(t.index, kind)
	return t.running && t.decision.Pause == ""
}

// successor returns an identity with an incarnation that no copy has.
func (t turn) successor(cluster byte) identity {
	next := identity{cluster: cluster}
	for _, c := range t.copies {
		next.incarnation = max(next.incarnation, c.incarnation+1)
	}
	return next
}

func (t turn) fork(c modelCopy) bool {
	c.log = t.log
	for i := range t.copies {
		if t.copies[i].log == "" {
			t.copies[i] = c
			return true
		}
	}
	return false
}

// publish writes a head to each store, and then a backup if that is allowed.
func (t turn) publish() bool {
	for i := range t.reachable() {
		t.stores[i].heads[t.index] = record{t.log, t.identity, Running}
		if t.decision.Stores[storeNames[i]].Write {
			t.stores[i].backups = record{log: t.log, identity: t.identity}
		}
	}
	return t.running && t.decision.Pause == "" && (!t.guest || t.without == ruleGuest)
}

func (t turn) takeOwnership() bool {
	possible := t.running && t.guest
	t.guest = false
	for i := range t.reachable() {
		t.stores[i].owner = t.identity
	}
	t.command()
	return possible
}

// command records that an operator has chosen this copy, and which copies can see that.
func (t turn) command() {
	t.chosen |= 1 << t.incarnation
	for i := range t.copies {
		if t.copies[i].running && i != t.index {
			t.copies[i].witnessed = t.identity
		}
	}
}
