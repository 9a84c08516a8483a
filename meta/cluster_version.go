package meta

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// NeededVersion returns the lowest cluster version at which a command may be logged, or 0 for a command that this release
// does not know. RaiseVersion raises the cluster version, and its sender must have checked that all members support the
// new one.
func NeededVersion(c *metav1.Command) uint32 { return lookupCommand(c).version }

// needsVersion returns KIND_UNSUPPORTED if the cluster version is lower than version.
func needsVersion(version uint32, system *metav1.System) error {
	if system.GetVersion() >= version {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
		"this needs command version %d, and the cluster has %d: finalize the upgrade first", version, system.GetVersion())
}

// raiseVersion raises the cluster version. It checks the nodes again, because they may have changed since the proposal.
func (t cluster) raiseVersion(c *metav1.RaiseVersion) (*metav1.Result, error) {
	next, current := c.GetVersion(), t.tx.system.GetVersion()
	if next <= current {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "cluster version: got %d, it is %d already", next, current)
	}
	if next > NewestVersion {
		// Stop the node: a rejection would make the result depend on the binary (META-7).
		return nil, ErrFormat
	}
	nodes, err := t.tx.nodes()
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if !supportsVersion(n, next) {
			return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NODE,
				"cluster version: got %d, but node %s (%s, release %q) supports %d to %d",
				next, n.GetId(), clip(n.GetName()), clip(n.GetRelease()), n.GetMinVersion(), n.GetMaxVersion())
		}
	}
	t.tx.putSystem(t.tx.withVersion(t.tx.system, next))
	if current < version10 && next >= version10 {
		t.tx.startActivityBackfill()
	}
	if current < version11 && next >= version11 {
		accounts(t).retireEarlierSecrets()
	}
	if current < version12 && next >= version12 {
		t.tx.upgradeToVersion12()
		for _, p := range earlierProjectProxies(t.tx.access()) {
			t.tx.putEmpty(projectProxyKey(p))
		}
	}
	t.tx.markPullsLost() // earlier versions did not count all pulls
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_RAISE_VERSION, Subject: t.tx.system.GetClusterId()})
	return nil, nil
}

// upgradeToVersion12 records the upgrade, and writes the rows that version 12 has for issuers, removed htpasswd users and imported stores.
func (t *change) upgradeToVersion12() {
	system := proto.CloneOf(t.system)
	system.UpgradeIndex = t.stamp().GetIndex()
	t.putSystem(system)
	cluster{t}.convertIssuerMarkers()
	accounts{t}.convertMarkers()
	for _, store := range t.adoptedStores(t.system, t.clock) {
		if !store.IsGivenUp {
			t.put(recordedSinceKey(store.Name), t.stamp())
		}
	}
}

// withVersion returns a copy of the system row with a version that is not lower, and with the start of its backfills.
func (r *rows) withVersion(system *metav1.System, next uint32) *metav1.System {
	row, current := proto.CloneOf(system), system.GetVersion()
	row.Version = next
	if current < version6 && next >= version6 {
		row.Unmetered = prefixKey(nil, rangeReference)
	}
	if current < version9 && next >= version9 {
		row.Unordered = r.firstTag()
	}
	if current < version12 && next >= version12 {
		row.UnindexedHistory = r.first(prefixKey(nil, rangeHistory), prefixKey(nil, rangeHistory+1))
	}
	return row
}

// GuestLifePrefix starts the last element of the life of a cluster that was recovered without taking ownership of its stores.
// Unlike a new field, it can be recorded before an upgrade is finalized. It must never change.
const GuestLifePrefix = "guest-"

// IsGuestLife reports whether the last element of life has GuestLifePrefix.
func IsGuestLife(life string) bool {
	return strings.HasPrefix(life[strings.LastIndexByte(life, '.')+1:], GuestLifePrefix)
}

// DateLife appends the wall time of a recovery to an element of a life, which records it before an upgrade is finalized too.
func DateLife(element string, wall int64) string { return element + "_" + strconv.FormatInt(wall, 36) }

// LifeWallTime returns the time that DateLife has added to the last element of life, or 0.
func LifeWallTime(life string) int64 {
	_, digits, _ := strings.Cut(life[strings.LastIndexByte(life, '.')+1:], "_")
	wall, _ := strconv.ParseInt(digits, 36, 64) // 0 without digits
	return wall
}

// raiseIncarnation starts a new incarnation of the cluster after a recovery. Members of the previous incarnation no
// longer belong to it.
func (t cluster) raiseIncarnation(c *metav1.RaiseIncarnation) (*metav1.Result, error) {
	if current := t.tx.system.GetIncarnation(); c.GetIncarnation() <= current {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "incarnation: got %d, it is %d already", c.GetIncarnation(), current)
	}
	if err := checkName(metav1.Noun_NOUN_NODE, "node id", c.GetNodeId()); err != nil {
		return nil, err
	}
	row := proto.CloneOf(t.tx.system)
	row.Incarnation, row.MemberIncarnation = c.GetIncarnation(), 0
	if row.GetVersion() >= version3 {
		if n := len(c.GetLife()); n > maxName {
			return nil, tooLarge(metav1.Noun_NOUN_CLUSTER, "life: got %d bytes, at most %d are accepted", n, maxName)
		}
		row.Life = c.GetLife() // even if empty, because the previous value is obsolete
	}
	row.Recovered = nil
	if row.GetVersion() >= version12 && IsGuestLife(row.GetLife()) {
		row.Recovered = &metav1.Recovered{Index: t.tx.index, Paused: true}
	}
	t.tx.putSystem(row)
	t.tx.startTokenSeries()
	t.tx.markPullsLost()
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_RECOVER_CLUSTER, Subject: c.GetNodeId()})
	return nil, nil
}

// checkNodeVersion rejects a node that does not support the cluster version, because it would stop on the existing log.
// Version 1 did not check this.
func (t cluster) checkNodeVersion(n *metav1.Node) error {
	current := t.tx.system.GetVersion()
	if current < version2 || supportsVersion(n, current) {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE,
		"node %s: supports the command versions %d to %d, and the cluster has %d",
		n.GetId(), n.GetMinVersion(), n.GetMaxVersion(), current)
}

// supportsVersion reports whether a node can apply the log of a cluster version. A node that states no versions is
// assumed to.
func supportsVersion(n *metav1.Node, version uint32) bool {
	return n.GetMaxVersion() == 0 || (n.GetMinVersion() <= version && version <= n.GetMaxVersion())
}
