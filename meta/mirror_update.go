package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MirrorRuleRevision returns the log index at which a mirror's rule was set, or 0 if m is nil.
func MirrorRuleRevision(m *metav1.Mirror) uint64 {
	return cmp.Or(m.GetUpdated().GetIndex(), m.GetCreated().GetIndex())
}

func mayUpdateMirror(t accounts, c *metav1.UpdateMirror) error {
	return t.may(policy.Administer, c.GetRule().GetRepositories())
}

// update replaces a mirror's rule. The cursor and the failed tasks are kept. The actor becomes the maker, because the
// previous maker has not approved the new rule.
func (t mirrors) update(c *metav1.UpdateMirror) (*metav1.Result, error) {
	name, rule := c.GetName(), c.GetRule()
	m, err := t.tx.ownMirror(t.tx.rights, name)
	switch {
	case err != nil:
		return nil, err
	case c.GetRuleRevision() != 0 && c.GetRuleRevision() != MirrorRuleRevision(m):
		return nil, conflict(metav1.Noun_NOUN_MIRROR, "replication rule %s: was changed concurrently: try again", name)
	case rule.GetPull() != m.GetRule().GetPull():
		return nil, badMirror("replication rule %s: cannot change between push and pull: create another rule", name)
	}
	if err := cmp.Or(t.tx.mayChangeMirror(m), t.check(name, rule, false)); err != nil {
		return nil, err
	}
	old, previous := m.GetRule(), m.GetMaker()
	m.Rule, m.Maker, m.Updated, m.Revision = rule, webhooks(t).creator(), t.tx.stamp(), t.tx.index
	if rule.GetRemote() == old.GetRemote() {
		t.tx.keepAuthor(previous, m.GetMaker())
	}
	switch {
	case !rule.GetEvents():
		t.tx.del(mirrorCursor(name))
	case !old.GetEvents():
		t.tx.put(mirrorCursor(name), &metav1.Cursor{Index: t.tx.index, N: t.tx.events})
	}
	if rule.GetDeletes() && !old.GetDeletes() {
		m.DeletesAfter = t.tx.index
	}
	runs := int64(0)
	running := m.GetProgress().GetRunning() != nil
	if needsComparison(old, rule) && (rule.GetEvents() || rule.GetSchedule() != "" || running) {
		m.Asked, runs = t.tx.stamp(), 1
		if running { // the run may have passed tags that the new rule selects
			m.Progress.Running = nil
		}
	}
	t.save(m)
	t.tx.releaseRemote(old.GetRemote(), "mirror "+name)
	t.tx.useRemote(rule.GetRemote(), "mirror "+name)
	t.emitEvent(metav1.Action_ACTION_UPDATE_MIRROR, m, " "+MirrorRoute(rule))
	return countResult(runs, false), nil
}

// needsComparison reports whether the rule next may copy tags that the rule old has not copied.
func needsComparison(old, next *metav1.MirrorRule) bool {
	return old.GetRepositories() != next.GetRepositories() || old.GetRemote() != next.GetRemote() ||
		old.GetRemoteRepositories() != next.GetRemoteRepositories() || old.GetOverwrite() != next.GetOverwrite() ||
		!slices.Equal(old.GetTags(), next.GetTags()) || !slices.Equal(old.GetExceptTags(), next.GetExceptTags()) ||
		(next.GetEvents() && !old.GetEvents())
}
