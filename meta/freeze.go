package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeFreeze      byte = 0x50 // name first component, or ** -> Freezes
	rangeEndedFreeze byte = 0x52 // the same key -> Freezes: each has the time of its start, the index of its end, and its deadline
)

// freezeFeature declares the commands, key ranges and events of freezes.
var freezeFeature = feature{
	commands: []commandSpec{command(version7, adminOfRepositories, (*txn).setFreeze)},
	ranges:   []keyRange{{rangeFreeze, "freeze", restoreKeep}, {rangeEndedFreeze, "ended freeze", restoreKeep}},
	actions: actionNames{
		metav1.Action_ACTION_FREEZE:     "freeze.set",
		metav1.Action_ACTION_END_FREEZE: "freeze.end",
	},
}

// A freeze keeps the content of repositories unchanged (META-15). Commands with the flag changesRepository are rejected.
// Leader jobs are not: retention, the collection of untagged manifests and cleanup tasks skip frozen repositories and
// continue with the others. A freeze also denies restores, so the trash neither expires nor is evicted until some time after its end.

const (
	// maxFreeze is the longest duration of a freeze, so that a forgotten freeze expires.
	maxFreeze = 400 * units.Day
	// maxFreezes limits the freezes of one project, because each write to it reads them. An admin of ** may add as many
	// again.
	maxFreezes = 50
	maxReason  = 200
	// freezeRecheckInterval is how often a postponed cleanup task checks a freeze again, because it may be ended early.
	freezeRecheckInterval = units.Hour
	// trashAfterFreeze is how long the trash stays restorable after a freeze.
	trashAfterFreeze = units.Day
)

// Changes returns the repository whose content or trash a command would change, or "" if there is none. The steps of an
// upload between opening and committing change neither.
func Changes(c *metav1.Command) string { return lookupCommand(c).repositoryIf(changesRepository) }

// checkNotFrozen rejects a command that changes a frozen repository or an alias. A repository deletion that has begun may finish,
// because the repository no longer serves anything.
func (t *change) checkNotFrozen(c *metav1.Command, repository string) error {
	if repository == "" {
		return nil
	}
	if err := t.checkNotAlias(repository); err != nil && c.GetEmptyTrash() == nil { // the name may have had earlier repositories
		return err
	}
	f := t.freeze(repository, t.now())
	if f != nil && c.GetDeleteRepository() != nil {
		if row := t.repository(repository); row.GetDeleting() && !row.GetRestoring() && !HiddenByRename(row) {
			return nil
		}
	}
	return frozenError(repository, f, t.now(), t.wall)
}

// freezeKey returns the key of the row with the freezes for a repository or pattern. Freezes of ** have a separate row.
func freezeKey(k []byte, pattern string) []byte {
	first, _, _ := strings.Cut(pattern, "/")
	return nameKey(k, rangeFreeze, first)
}

func (r *rows) freezes(pattern string) []*metav1.Freeze {
	row := &metav1.Freezes{}
	r.read(freezeKey(r.key[:0], pattern), row)
	return row.GetFreezes()
}

// freeze is like storedFreeze, but also treats a rename as a short freeze. That freeze has no pattern.
func (r *rows) freeze(repository string, now int64) *metav1.Freeze {
	f := r.storedFreeze(repository, now)
	if f == nil && r.repository(repository).GetRenaming() != "" {
		return &metav1.Freeze{Until: now + renameRecheckInterval}
	}
	return f
}

// storedFreeze returns the freeze of a repository that ends last, or nil if the repository is not frozen.
func (r *rows) storedFreeze(repository string, now int64) (last *metav1.Freeze) {
	for _, f := range append(r.freezes(policy.Everything), r.freezes(repository)...) {
		if f.GetUntil() > max(now, last.GetUntil()) && policy.Covers([]string{f.GetRepositories()}, repository) {
			last = f
		}
	}
	return last
}

// frozenError returns the error for a change that f forbids, or nil if f is nil.
func frozenError(repository string, f *metav1.Freeze, now, wall int64) error {
	if f == nil {
		return nil
	}
	if f.GetRepositories() == "" {
		return Refuse(metav1.Kind_KIND_FROZEN, metav1.Noun_NOUN_REPOSITORY, "writes to %s are paused by a rename: try again", repository)
	}
	left := f.GetUntil() - now
	return Refuse(metav1.Kind_KIND_FROZEN, metav1.Noun_NOUN_FREEZE, "%s is frozen until %s (another %s): %s",
		repository, units.Time(wall+left), units.Duration(left), f.GetReason())
}

// Frozen returns KIND_FROZEN if the repository is frozen or is being renamed, and otherwise nil.
func (v *View) Frozen(repository string) error {
	f := v.freeze(repository, v.now())
	return cmp.Or(v.err, frozenError(repository, f, v.now(), v.WallTime()))
}

// Freezes lists the active freezes, sorted by pattern.
func (v *View) Freezes() (out []*metav1.Freeze, err error) {
	v.scan(prefixKey(nil, rangeFreeze), nil, func(k, value []byte) bool {
		row := &metav1.Freezes{}
		v.decode(k, value, row)
		out = append(out, row.GetFreezes()...)
		return true
	})
	slices.SortStableFunc(out, func(a, b *metav1.Freeze) int { return cmp.Compare(a.GetRepositories(), b.GetRepositories()) })
	return slices.DeleteFunc(out, func(f *metav1.Freeze) bool { return f.GetUntil() <= v.now() }), v.err
}

// Matches reports whether any repository matches a pattern.
func (v *View) Matches(pattern string) (found bool, err error) {
	begin, _, _ := strings.Cut(pattern, "*")
	v.scan(append(prefixKey(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
		name, _ := cutName(k[1:])
		found = policy.Covers([]string{pattern}, name)
		return !found
	})
	return found, v.err
}

// widestAdminScope returns the widest of **, a/**, a/b/** and so on that contains pattern and that the caller
// administers. If there is none, it returns pattern.
func widestAdminScope(rights policy.Rights, pattern string) string {
	prefix := ""
	for part := range strings.SplitAfterSeq(pattern, "/") {
		if rights.Allows(policy.Administer, prefix+policy.Everything) {
			return prefix + policy.Everything
		}
		prefix += part
	}
	return pattern
}

func checkFreeze(c *metav1.SetFreeze) error {
	if err := policy.CheckPattern(c.GetRepositories()); err != nil {
		return invalid(metav1.Noun_NOUN_FREEZE, "freeze: %v", err)
	}
	switch reason, ttl := c.GetReason(), c.GetTtl(); {
	case ttl < 0 || ttl > maxFreeze:
		return invalid(metav1.Noun_NOUN_FREEZE,
			"freeze: got an end in %s, expected one within %s", units.Duration(ttl), units.Duration(maxFreeze))
	case ttl > 0 && (strings.Trim(reason, " ") == "" || len(reason) > maxReason || strings.ContainsFunc(reason, unicode.IsControl)):
		return invalid(metav1.Noun_NOUN_FREEZE,
			"freeze: got the reason %q, expected one line of 1 to %d bytes to show to clients", clip(reason), maxReason)
	}
	return nil
}

// setFreeze creates, replaces or ends the freeze of a pattern that was set with the actor's admin scope. Freezes set with
// other scopes remain. If the actor has no such freeze to end, it ends those set with narrower scopes.
func (t *change) setFreeze(c *metav1.SetFreeze) (*metav1.Result, error) {
	if err := checkFreeze(c); err != nil {
		return nil, err
	}
	pattern := c.GetRepositories()
	all, scope := t.expireFreezes(pattern), widestAdminScope(t.rights, pattern)
	selected := func(f *metav1.Freeze) bool {
		return f.GetRepositories() == pattern &&
			(len(c.GetSeen()) == 0 || !t.supportsPreconditions() || slices.Contains(c.GetSeen(), f.GetSet().GetIndex()))
	}
	others := slices.DeleteFunc(slices.Clone(all), func(f *metav1.Freeze) bool { return selected(f) && f.GetAuthority() == scope })
	if c.GetTtl() == 0 && len(others) == len(all) {
		others = slices.DeleteFunc(others, func(f *metav1.Freeze) bool {
			return selected(f) && t.rights.Allows(policy.Administer, f.GetAuthority())
		})
	}
	unseen := slices.DeleteFunc(slices.Clone(others), func(f *metav1.Freeze) bool { return f.GetRepositories() != pattern || selected(f) })
	f := &metav1.Freeze{Repositories: pattern, Authority: scope, Reason: c.GetReason(), Set: t.stamp(), Until: t.now() + c.GetTtl()}
	switch n := len(others); {
	case c.GetTtl() == 0 && len(unseen) > 0 && !slices.ContainsFunc(all, selected):
		return nil, unknown(metav1.Noun_NOUN_FREEZE, "the freeze of %s was replaced by another freeze: refresh and try again", pattern)
	case c.GetTtl() > 0 && slices.ContainsFunc(unseen, func(f *metav1.Freeze) bool { return f.GetAuthority() == scope }):
		return nil, conflict(metav1.Noun_NOUN_FREEZE, "%s was frozen in the meantime: refresh and try again", pattern)
	case c.GetTtl() == 0 && n == len(all):
		return nil, t.noFreeze(pattern)
	case c.GetTtl() == 0:
		t.event(&metav1.Event{Action: metav1.Action_ACTION_END_FREEZE, Subject: pattern})
	case n == len(all) && (n >= 2*maxFreezes || (n >= maxFreezes && f.GetAuthority() != policy.Everything)):
		return nil, tooLarge(metav1.Noun_NOUN_FREEZE, "freeze: the project has the maximum of %d: delete some, or use a pattern", n)
	default:
		others = append(others, f)
		t.putEmpty(dueKey(f.GetUntil(), freezeKey(nil, pattern)))
		subject := fmt.Sprintf("%s for %ds: %s", pattern, c.GetTtl()/units.Second, c.GetReason())
		t.event(&metav1.Event{Action: metav1.Action_ACTION_FREEZE, Subject: subject})
	}
	for _, ended := range all {
		if !slices.Contains(others, ended) {
			t.recordFreezeEnd(ended)
		}
	}
	t.putFreezes(pattern, others)
	return nil, nil
}

// noFreeze returns the error that explains why the actor has no freeze to end.
func (t *change) noFreeze(pattern string) error {
	switch f := t.storedFreeze(pattern, t.now()); {
	case f == nil:
		return unknown(metav1.Noun_NOUN_FREEZE, "no freeze has the pattern %s: see `pontoon freeze list`", pattern)
	case t.rights.Allows(policy.Administer, f.GetAuthority()):
		return unknown(metav1.Noun_NOUN_FREEZE,
			"%s is frozen as part of %s, and that freeze can only be deleted as a whole", pattern, f.GetRepositories())
	default:
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_FREEZE,
			"%s was frozen by an admin of %s, and only such an admin can delete the freeze", f.GetRepositories(), f.GetAuthority())
	}
}

// expireFreezes deletes the expired freezes of a row, with an event for each, and returns the others.
func (t *change) expireFreezes(pattern string) (rest []*metav1.Freeze) {
	for _, f := range t.freezes(pattern) {
		if f.GetUntil() > t.now() {
			rest = append(rest, f)
		} else {
			t.event(&metav1.Event{Action: metav1.Action_ACTION_END_FREEZE, Subject: f.GetRepositories() + " expired"})
			t.recordFreezeEnd(f)
		}
	}
	t.putFreezes(pattern, rest)
	return rest
}

// endedFreezes returns the ended freezes in the row of a repository or pattern that still keep the trash, newest first.
func (r *rows) endedFreezes(pattern string, now int64) []*metav1.Freeze {
	row := &metav1.Freezes{}
	r.read(inRange(rangeEndedFreeze, freezeKey(nil, pattern)), row)
	return slices.DeleteFunc(row.GetFreezes(), func(f *metav1.Freeze) bool { return f.GetUntil() <= now })
}

// freezeKeepsTrash reports whether a freeze may keep a part of a project's trash.
func (r *rows) freezeKeepsTrash(project string, now int64) bool {
	return slices.ContainsFunc([]string{policy.Everything, project}, func(pattern string) bool {
		return len(r.freezes(pattern)) > 0 || len(r.endedFreezes(pattern, now)) > 0
	})
}

// recordFreezeEnd records a freeze that has ended or was replaced. Earlier records stay for as long as freezes follow each other.
func (t *change) recordFreezeEnd(f *metav1.Freeze) {
	if t.system.GetVersion() < version12 {
		return
	}
	key, others := inRange(rangeEndedFreeze, freezeKey(nil, f.GetRepositories())), t.endedFreezes(f.GetRepositories(), 0)
	stamp := &metav1.Stamp{Index: t.index, ClusterTime: f.GetSet().GetClusterTime()}
	ended := &metav1.Freeze{Repositories: f.GetRepositories(), Set: stamp, Until: t.now() + trashAfterFreeze}
	t.putEmpty(dueKey(ended.GetUntil(), key))
	t.put(key, &metav1.Freezes{Freezes: slices.Insert(others[:min(len(others), 4*maxFreezes)], 0, ended)})
}

// windowFrozenUntil is like trashFrozenUntil, for the end of a tag's trash window. It returns 0 once the gaps between the freezes after
// that window add up to trashAfterFreeze, because a nightly freeze would otherwise keep the trash for ever.
func (t *change) windowFrozenUntil(repository, tag string, deleted *metav1.Stamp) int64 {
	until := t.trashFrozenUntil(repository, deleted)
	if until == 0 {
		return 0
	}
	all := append(t.endedFreezes(policy.Everything, 0), t.endedFreezes(repository, 0)...)
	for _, f := range all {
		f.Until -= trashAfterFreeze
	}
	all = slices.Concat(all, t.freezes(policy.Everything), t.freezes(repository))
	start := func(f *metav1.Freeze) int64 { return f.GetSet().GetClusterTime() - t.system.GetSkipped() }
	slices.SortStableFunc(all, func(a, b *metav1.Freeze) int { return cmp.Compare(start(a), start(b)) })
	windowEnd := deleted.GetClusterTime() - t.system.GetSkipped() + Window(t.system, repository, tag)
	var gaps, lastEnd int64
	for _, f := range all {
		if f.GetUntil() > windowEnd && policy.Covers([]string{f.GetRepositories()}, repository) {
			gaps += max(0, start(f)-cmp.Or(lastEnd, start(f)))
			lastEnd = max(lastEnd, f.GetUntil())
		}
	}
	if gaps >= trashAfterFreeze {
		return 0
	}
	return until
}

// trashFrozenUntil returns the deadline until which freezes keep content that was deleted at a stamp in the trash, or 0.
func (t *change) trashFrozenUntil(repository string, deleted *metav1.Stamp) (until int64) {
	if t.system.GetVersion() < version12 {
		return 0
	}
	if t.storedFreeze(repository, 0) != nil { // includes an expired freeze whose end is not recorded yet
		return t.now() + trashAfterFreeze
	}
	for _, f := range append(t.endedFreezes(policy.Everything, t.now()), t.endedFreezes(repository, t.now())...) {
		if f.GetSet().GetIndex() > deleted.GetIndex() && policy.Covers([]string{f.GetRepositories()}, repository) {
			until = max(until, f.GetUntil())
		}
	}
	return until
}

func (t *change) putFreezes(pattern string, all []*metav1.Freeze) {
	if key := freezeKey(nil, pattern); len(all) == 0 {
		t.del(key)
	} else {
		t.put(key, &metav1.Freezes{Freezes: all})
	}
}
