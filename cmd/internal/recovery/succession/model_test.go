package succession

import (
	"errors"
	"flag"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"testing"
)

var extraSteps = flag.Int("model.deeper", 0, "the number of steps to add to each search of the model")

// searches bound the model. Each explores every sequence of its steps up to a length. Fewer kinds of step allow longer sequences.
var searches = []struct {
	length, copies int
	steps          []string
}{
	{7, 2, []string{"clone", "start", "crash", "upload", "commit", "seal", "delete orphan"}},
	{8, 2, []string{"clone", "start", "crash", "change", "mark", "sweep", "publish", "wait"}},
	{8, 2, []string{"clone", "recover", "restore", "start", "crash", "change", "publish", "take ownership", "discard", "raise marker"}},
	{9, 2, []string{"clone", "start", "crash", "tick", "change", "publish"}},
	{7, 3, []string{"clone", "start", "change", "publish", "outage"}},
	{5, 3, slices.Sorted(maps.Keys(steps))},
}

//test:norace
func TestRulesHoldInEveryStateOfTheModel(t *testing.T) {
	states, err := design{table: rules}.search()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("checked %d states", states)
}

//test:norace
func TestEveryRuleIsNeeded(t *testing.T) {
	designs := map[string]design{}
	for i, row := range rules {
		designs[row.name] = design{table: slices.Delete(slices.Clone(rules), i, i+1)}
	}
	for _, name := range []string{ruleSeal, ruleOwnSeal, ruleTimeline, ruleSweep, ruleWitness, ruleCommand, ruleGuest} {
		designs[name] = design{table: rules, without: name}
	}
	for name, d := range designs {
		_, counterexample := d.search()
		if counterexample == nil {
			t.Errorf("the model passes without the rule %q", name)
		}
		t.Logf("without %q: %v", name, counterexample)
	}
}

// path is a state with the steps that led to it.
type path struct {
	world
	before *path
	step   string
	actor  int
}

func (p *path) String() string {
	if p.before == nil {
		return "copy 0 runs"
	}
	return fmt.Sprintf("%v; %s %d", p.before, p.step, p.actor)
}

// search explores the model breadth first, and returns a shortest counterexample.
func (d design) search() (states int, err error) {
	type visit struct {
		*path
		search, length int
	}
	var queue []visit
	for i := range searches {
		queue = append(queue, visit{path: &path{world: newWorld()}, search: i})
	}
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		v, bounds := queue[0], searches[queue[0].search]
		decisions, err := d.check(&v.world)
		if err != nil {
			return len(seen), fmt.Errorf("%w: %v", err, v.path)
		}
		if v.length == bounds.length+*extraSteps {
			continue
		}
		for _, next := range d.successors(v.path, decisions, bounds.steps) {
			key := maphash.Comparable(seed, next.world) + uint64(v.search)
			if !seen[key] && (bounds.copies == 3 || next.copies[2].log == "") {
				seen[key] = true
				queue = append(queue, visit{next, v.search, v.length + 1})
			}
		}
	}
	return len(seen), nil
}

func (d design) successors(p *path, decisions [3]Decision, names []string) (all []*path) {
	next := new(path)
	for i, c := range p.copies {
		for _, name := range names {
			*next = path{p.world, p, name, i}
			if c.log != "" && steps[name](turn{d, &next.world, &next.copies[i], i, decisions[i]}) {
				all, next = append(all, next), new(path)
			}
		}
	}
	return all
}

// check returns the decisions of the running copies, and the first invariant that they violate.
func (d design) check(w *world) (decisions [3]Decision, err error) {
	if !w.wasChosen(w.stores[0].owner) {
		return decisions, errors.New("the owner has changed without a command")
	}
	for i, c := range w.copies {
		if w.orphanDeleted && c.log.has(entryCommit) {
			return decisions, errors.New("a pushed layer was deleted as an orphan")
		}
		if !c.running {
			continue
		}
		decisions[i] = d.decide(w, c)
		if violation := checkDecision(w, c, decisions[i]); violation != "" {
			return decisions, fmt.Errorf("copy %d %s", i, violation)
		}
		for j, other := range w.copies[:i] {
			isCurrent := func(k int) bool { return w.stores[0].heads[k] == record{w.copies[k].log, c.identity, Running} }
			diverged := other.identity == c.identity && other.log.after(c.log) != "" && c.log.after(other.log) != ""
			bothWrite := decisions[i].Stores[storeNames[0]].Write && decisions[j].Stores[storeNames[0]].Write
			if diverged && isCurrent(i) && isCurrent(j) && bothWrite {
				return decisions, errors.New("two copies that see each other write backups (SUCCESSION-4)")
			}
		}
	}
	return decisions, nil
}

// truth is what the complete logs say about a copy and a store.
type truth struct {
	// lacks: another copy has changes that this one lacks. behind: it also continued first, and has all changes of this one.
	lacks, behind bool
	// recent: another copy is not silent. rival: another copy has changes, or this one has none of its own.
	recent, rival bool
	// original: a copy that is not silent has continued first.
	original bool
	// taken: an operator has chosen a successor. replaced: this copy did not see that.
	taken, replaced bool
}

// continuedFirst compares the parts of two logs that follow their common entries. The copy that continues a term is the original,
// unless it was idle, had stopped before the other copy started, and has returned after that.
func continuedFirst(theirs, ours modelLog) bool {
	if ours == "" {
		return theirs[0] != entryStart
	}
	if ours[0] != entryStart {
		return !continuedFirst(ours, theirs)
	}
	restart := strings.IndexByte(string(theirs), entryStart)
	if restart < 0 || theirs[:restart].hasChanges() {
		return true
	}
	ranBeside := restart > 0 && theirs[restart-1] > ours[1]
	return ranBeside || theirs[restart+1] < ours[1]
}

func truthOf(w *world, s modelStore, c modelCopy) (is truth) {
	for _, head := range s.heads {
		theirs, ours := head.log.after(c.log), c.log.after(head.log)
		if head.identity != c.identity || theirs == "" {
			continue
		}
		is.lacks = is.lacks || theirs.hasChanges()
		is.behind = is.behind || (theirs.hasChanges() && !ours.hasChanges() && continuedFirst(theirs, ours))
		is.recent = is.recent || head.activity != Silent
		is.original = is.original || (head.activity != Silent && continuedFirst(theirs, ours))
		is.rival = is.rival || theirs.hasChanges() || !ours.hasChanges()
	}
	successor := s.successorOf(c)
	is.taken = w.wasChosen(successor)
	is.replaced = is.taken && c.witnessed != successor
	return is
}

func checkDecision(w *world, c modelCopy, d Decision) string {
	var mustPause, mustReport, lacks bool
	for _, s := range w.reachable() {
		is := truthOf(w, s, c)
		mustPause = mustPause || is.behind || is.replaced
		lacks = lacks || is.lacks
		mustReport = mustReport || is.lacks || is.taken
	}
	switch second := d.Stores[storeNames[1]]; {
	case mustPause && d.Pause == "":
		return "does not pause (SUCCESSION-2)"
	case !mustPause && d.Pause != "":
		return "pauses (SUCCESSION-3)"
	case w.outage && (second.Write || second.Delete != Nothing):
		return "may change a store that it has not read"
	case mustReport && !mustPause && d.Problem == "":
		return "needs an operator, and reports nothing (SUCCESSION-5)"
	case strings.Contains(d.Advice, "backup restore"):
		return "advises a restore while it accepts pushes"
	}
	for i, s := range w.reachable() {
		is := truthOf(w, s, c)
		is.lacks = lacks
		if violation := checkPermission(s, c, is, d.Stores[storeNames[i]], mustPause); violation != "" {
			return violation
		}
	}
	return ""
}

func checkPermission(s modelStore, c modelCopy, is truth, p Permission, paused bool) string {
	soleOwner := s.owner == c.identity && !is.lacks && !is.taken && !paused
	backedUp := s.backups.log.after(c.log)
	protected := s.backups.identity == c.identity && backedUp.hasChanges() && continuedFirst(backedUp, c.log.after(s.backups.log))
	isDrill := c.recovered && c.guest && s.owner != c.identity && !is.taken
	switch {
	case p.Delete != Nothing && (!soleOwner || is.original), p.Delete == Layers && is.recent:
		return "may delete what another copy needs (SUCCESSION-1)"
	case p.Delete != Layers && soleOwner && !is.recent:
		return "cannot reclaim its garbage (SUCCESSION-5)"
	case p.Write && (paused || isDrill || (protected && !is.taken)):
		return "may supersede the backups of the original (SUCCESSION-4)"
	case !p.Write && soleOwner && !is.rival:
		return "cannot back up its changes (SUCCESSION-4)"
	}
	return ""
}
