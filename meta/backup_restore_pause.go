package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The pause of an outdated cluster is stored as a freeze of all repositories by a node. It therefore needs no finalized upgrade,
// and nodes of earlier releases reject pushes too.
const (
	versionOfOutdated = version11
	// outdatedPrefix starts the reason of that freeze. It must never change.
	outdatedPrefix = "this cluster is read-only, because "
	// outdatedFreeze is the time from the moment at which the cluster became outdated to the end of the freeze.
	outdatedFreeze = 365 * units.Day
)

// Paused reports whether the cluster is restored, recovered or outdated, and not resumed. Its state may then be older than
// that of another cluster with the same rules and credentials. While it is paused, leader jobs do not send its state to other
// systems or delete images.
func (v *View) Paused() (bool, error) {
	cause, _ := v.Outdated()
	return cause != "" || paused(v.system), v.err
}

// Outdated returns the cause that was passed to PauseOutdated, and the wall time since which it applies. The cause is empty
// unless the cluster is paused because a newer state exists. Paused returns read errors.
func (v *View) Outdated() (cause string, since int64) {
	for _, f := range v.freezes(policy.Everything) {
		if isOutdatedFreeze(f, v.system) {
			duration := f.GetUntil() + v.system.GetSkipped() - f.GetSet().GetClusterTime()
			return strings.TrimPrefix(f.GetReason(), outdatedPrefix), f.GetSet().GetWallTime() + duration - outdatedFreeze
		}
	}
	return "", 0
}

// isOutdatedFreeze reports whether PauseOutdated has set f in this cluster. A restore turns it into an ordinary freeze.
func isOutdatedFreeze(f *metav1.Freeze, system *metav1.System) bool {
	return strings.HasPrefix(f.GetReason(), outdatedPrefix) && strings.HasPrefix(f.GetSet().GetActor(), "system:") &&
		f.GetRepositories() == policy.Everything && f.GetSet().GetIndex() > system.GetRestored().GetIndex()
}

// PauseOutdated returns the command that pauses a cluster which has been outdated for age nanoseconds. Clients see cause. The
// command needs a system actor, and replaces any other freeze of all repositories.
func PauseOutdated(cause string, age int64) *metav1.Command {
	ttl := max(outdatedFreeze-max(0, age), units.Day)
	freeze := &metav1.SetFreeze{Repositories: policy.Everything, Reason: outdatedPrefix + cause, Ttl: ttl}
	return &metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: freeze}}
}

// paused reports whether the cluster is paused after a restore or a recovery. It is false if the cluster version has no
// command to resume.
func paused(system *metav1.System) bool {
	return system.GetRecovered().GetPaused() || (system.GetRestored().GetPaused() && system.GetVersion() >= version7)
}

// resumeOutdated ends both kinds of pause, and starts a new incarnation with the same members. From version 12 on, it
// also starts one without a pause, which dismisses the other copies of the cluster.
func (t *change) resumeOutdated(c *metav1.ResumeWebhooks) (*metav1.Result, error) {
	all := t.freezes(policy.Everything)
	i := slices.IndexFunc(all, func(f *metav1.Freeze) bool { return isOutdatedFreeze(f, t.system) })
	dismisses := t.system.GetVersion() >= version12 && c.GetIncarnation() > t.system.GetIncarnation()
	if i < 0 && !dismisses {
		return countResult(0, false), nil
	}
	if c.GetIncarnation() <= t.system.GetIncarnation() {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER,
			"incarnation: got %d, it is %d already", c.GetIncarnation(), t.system.GetIncarnation())
	}
	if err := checkName(metav1.Noun_NOUN_CLUSTER, "life", c.GetLife()); err != nil {
		return nil, err
	}
	if i >= 0 {
		t.putFreezes(policy.Everything, slices.Delete(all, i, i+1))
	}
	row := proto.CloneOf(t.system)
	row.MemberIncarnation = cmp.Or(row.GetMemberIncarnation(), row.GetIncarnation())
	row.Incarnation, row.Life = c.GetIncarnation(), c.GetLife()
	row.Recovered = nil
	if paused(row) {
		row.Restored.Paused = false
	}
	t.putSystem(row)
	t.startTokenSeries()
	t.markPullsLost()
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RESUME_WEBHOOKS, Subject: "discarded the newer state"})
	return countResult(1, false), nil
}

// resume ends the pause. The result's count is 1 if the cluster was paused, or if the command accepts revocations of copies.
// After a restore, it also approves scheduled retention, unless the cluster was recovered since.
func (t *change) resume(c *metav1.ResumeWebhooks) (*metav1.Result, error) {
	result := countResult(0, false)
	if t.system.GetVersion() >= version12 && len(c.GetAccepted()) > 0 {
		if err := t.acceptCopyRevocations(c.GetAccepted()); err != nil {
			return nil, err
		}
		result = countResult(1, false)
	}
	supported := t.system.GetVersion() >= versionOfOutdated
	if supported && c.GetIncarnation() > 0 {
		return t.resumeOutdated(c)
	}
	if !paused(t.system) {
		return result, nil
	}
	row := proto.CloneOf(t.system)
	if row.GetRecovered() != nil {
		row.Recovered.Paused = false
	}
	if row.GetRestored().GetPaused() {
		row.Restored.Paused = false
		row.Restored.Failover = supported && t.stamp().GetActor() == "system:restore"
	}
	t.putSystem(row)
	if s := t.retentionState(); s.GetTrusted() != nil && row.GetIncarnation() == row.GetRestored().GetIncarnation()+1 {
		s.Trusted, s.Incarnation = t.stamp(), row.GetIncarnation()
		t.put(prefixKey(nil, rangeRetentionState), s)
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RESUME_WEBHOOKS})
	return countResult(1, false), nil
}
