package meta

import (
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeSystem    byte = 0x01 // (single row) -> System
	rangeClock     byte = 0x02 // (single row) -> Clock
	rangeApplied   byte = 0x03 // (single row) -> Applied, outside the hash
	rangeWitness   byte = 0x04 // (single row) -> Witness, outside the hash
	rangeChain     byte = 0x05 // (single row) -> Chain, outside the hash
	rangeChainNote byte = 0x06 // u64 index -> Chain, outside the hash
	rangeDefect    byte = 0x07 // u64 index, u32 n -> Defect, outside the hash
	rangeRestoring byte = 0x27 // (single row) -> nothing: a Restore has begun and not ended; opens nowhere
)

// clusterFeature declares the commands, key ranges and events of the cluster as a whole.
var clusterFeature = feature{
	commands: []commandSpec{
		command(versionOfStart, nodesOnly, withChange(cluster.initCluster), beforeInit, idempotent),
		command(versionOfStart, nodesOnly, withChange(cluster.openTerm), beforeInit, idempotent),
		command(versionOfStart, adminOfAll, withChange(cluster.raiseVersion)),
		command(versionOfRaises, nodesOnly, withChange(cluster.raiseIncarnation)),
	},
	ranges: []keyRange{
		{rangeSystem, "system", restoreRewrite},
		{rangeClock, "clock", restoreRewrite},
		{rangeApplied, "applied", restoreRewrite},
		{rangeWitness, "witness", restoreRewrite},
		{rangeChain, "chain", restoreRewrite},
		{rangeChainNote, "chain note", restoreDrop},
		{rangeDefect, "defect", restoreDrop},
		{rangeRestoring, "range 0x27", restoreRewrite},
	},
	actions: actionNames{
		metav1.Action_ACTION_INIT_CLUSTER:    "cluster.create",
		metav1.Action_ACTION_RAISE_VERSION:   "cluster.upgrade",
		metav1.Action_ACTION_RECOVER_CLUSTER: "cluster.recover",
		metav1.Action_ACTION_RESTORE_CLUSTER: "cluster.restore",
	},
}

// Durations, in nanoseconds: the package has no clock (META-1).
const (
	second = units.Second
	hour   = units.Hour
)

// DefaultSettings are what a cluster runs with unless its configuration says
// otherwise: grace 1 h, uploads 24 h, deletion no sooner than 25 h, a million events or 90 days.
func DefaultSettings() *metav1.Settings {
	return &metav1.Settings{
		Grace:          hour,
		UploadLifetime: 24 * hour,
		DeleteDelay:    25 * hour,
		EventCount:     1_000_000,
		EventAge:       90 * 24 * hour,
	}
}

// cluster has the rules of the cluster itself: its name and life, its version, its settings and its nodes.
type cluster struct{ *change }

// initCluster names the cluster, once.
func (t cluster) initCluster(c *metav1.InitCluster) (*metav1.Result, error) {
	if id := t.system.GetClusterId(); id != "" {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "cluster: is already initialized, as %s", id)
	}
	if err := checkName(metav1.Noun_NOUN_CLUSTER, "cluster id", c.GetClusterId()); err != nil {
		return nil, err
	}
	if !isEpoch(c.GetEpoch()) {
		return nil, invalid(metav1.Noun_NOUN_CLUSTER, "epoch: got %q, expected 1 to 32 lowercase letters and digits", clip(c.GetEpoch()))
	}
	if c.GetVersion() == 0 {
		return nil, invalid(metav1.Noun_NOUN_CLUSTER, "cluster version: got 0, expected at least 1")
	}
	if c.GetVersion() > NewestVersion {
		// A refusal would depend on the binary (META-7).
		return nil, ErrFormat
	}
	row := proto.CloneOf(t.system)
	row.ClusterId, row.Epoch, row.Incarnation = c.GetClusterId(), c.GetEpoch(), c.GetIncarnation()
	row.Version, row.Name = c.GetVersion(), c.GetName()
	row.FoundedWithTrash = c.GetVersion() >= versionOfHistory
	t.putSystem(row)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_INIT_CLUSTER, Subject: c.GetClusterId()})
	return nil, nil
}

func isEpoch(s string) bool {
	for i := range len(s) {
		if !isLowerAlnum(s[i]) {
			return false
		}
	}
	return len(s) >= 1 && len(s) <= 32
}

// openTerm says who leads, and by which settings; a term never falls.
func (t cluster) openTerm(c *metav1.OpenTerm) (*metav1.Result, error) {
	if c.GetTerm() < t.system.GetTerm() {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "term: got %d, it is %d already", c.GetTerm(), t.system.GetTerm())
	}
	s := c.GetSettings()
	if s == nil {
		s = t.settings()
	}
	if err := checkSettings(s); err != nil {
		return nil, err
	}
	row := proto.CloneOf(t.system)
	row.Term, row.Leader, row.Settings = c.GetTerm(), c.GetNodeId(), proto.CloneOf(s)
	t.putSystem(row)
	return nil, nil
}

func checkSettings(s *metav1.Settings) error {
	check := func(field string, got, least int64) error {
		if got < least {
			return invalid(metav1.Noun_NOUN_CLUSTER, "settings: %s: got %d, expected at least %d", field, got, least)
		}
		return nil
	}
	if err := check("grace", s.GetGrace(), 1); err != nil {
		return err
	}
	if err := check("upload_lifetime", s.GetUploadLifetime(), 1); err != nil {
		return err
	}
	if err := check("delete_delay", s.GetDeleteDelay(), 0); err != nil {
		return err
	}
	if err := check("event_count", s.GetEventCount(), 0); err != nil {
		return err
	}
	return check("event_age", s.GetEventAge(), 0)
}

// ready refuses everything before the cluster has a name, and settings.
func (t *change) ready() error {
	if t.system.GetClusterId() == "" || t.settings() == nil {
		return Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "cluster: is not initialized yet")
	}
	return nil
}

func (t *change) putSystem(row *metav1.System) {
	t.system = row
	t.put(oneRow(t.key[:0], rangeSystem), row)
}
