package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// NeededVersion is the version from which on a cluster may log a command of this
// kind, and 0 for one that this release does not know. RaiseVersion is how a
// cluster gets to the version that has it: whoever proposes it must have seen
// that all members understand the one that it names.
func NeededVersion(c *metav1.Command) uint32 { return lookupCommand(c).version }

// needsVersion refuses what needs a version that the cluster does not have yet.
func needsVersion(version uint32, system *metav1.System) error {
	if system.GetVersion() >= version {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
		"this needs command version %d, and the cluster has %d: finalize the upgrade first", version, system.GetVersion())
}

// raiseVersion is decided again here: the address book may have changed since it was proposed.
func (t cluster) raiseVersion(c *metav1.RaiseVersion) (*metav1.Result, error) {
	next, now := c.GetVersion(), t.system.GetVersion()
	if next <= now {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "cluster version: got %d, it is %d already", next, now)
	}
	if next > NewestVersion {
		// A refusal would depend on the binary (META-7).
		return nil, ErrFormat
	}
	nodes, err := t.nodes()
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if !understands(n, next) {
			return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NODE, "cluster version: got %d, but node %s (%s, release %q) supports %d to %d",
				next, n.GetId(), clip(n.GetName()), clip(n.GetRelease()), n.GetMinVersion(), n.GetMaxVersion())
		}
	}
	row := proto.CloneOf(t.system)
	row.Version = next
	if now < versionOfHistory && next >= versionOfHistory {
		row.Unmetered = oneRow(nil, rangeReference)
	}
	if now < versionOfConsole && next >= versionOfConsole {
		row.Unordered = t.firstTag()
	}
	t.putSystem(row)
	t.losePulls() // no version before this one counted them all
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RAISE_VERSION, Subject: t.system.GetClusterId()})
	return nil, nil
}

// raiseIncarnation begins another life of the cluster; members of the one before are strangers from then on.
func (t cluster) raiseIncarnation(c *metav1.RaiseIncarnation) (*metav1.Result, error) {
	if now := t.system.GetIncarnation(); c.GetIncarnation() <= now {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "incarnation: got %d, it is %d already", c.GetIncarnation(), now)
	}
	if err := checkName(metav1.Noun_NOUN_NODE, "node id", c.GetNodeId()); err != nil {
		return nil, err
	}
	row := proto.CloneOf(t.system)
	row.Incarnation = c.GetIncarnation()
	if row.GetVersion() >= versionOfGC {
		if n := len(c.GetLife()); n > maxName {
			return nil, tooLarge(metav1.Noun_NOUN_CLUSTER, "life: got %d bytes, at most %d are accepted", n, maxName)
		}
		row.Life = c.GetLife() // also when empty: the one before is over
	}
	t.putSystem(row)
	t.losePulls()
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RECOVER_CLUSTER, Subject: c.GetNodeId()})
	return nil, nil
}

// understood refuses the entry of a node that would stop at what the cluster
// logs already. Version 1 did not ask.
func (t cluster) understood(n *metav1.Node) error {
	now := t.system.GetVersion()
	if now < versionOfRaises || understands(n, now) {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "node %s: supports the command versions %d to %d, and the cluster has %d",
		n.GetId(), n.GetMinVersion(), n.GetMaxVersion(), now)
}

// understands says whether a node can apply what a cluster of that version logs; an entry without versions says nothing.
func understands(n *metav1.Node, version uint32) bool {
	return n.GetMaxVersion() == 0 || n.GetMinVersion() <= version && version <= n.GetMaxVersion()
}
