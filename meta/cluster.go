package meta

import (
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeSystem     byte = 0x01 // -> System; name "fencing" -> FencingTokens
	rangeClock      byte = 0x02 // -> Clock; name "timelines" -> Timelines
	rangeApplied    byte = 0x03 // (single row) -> Applied, outside the hash
	rangeWitness    byte = 0x04 // (single row) -> Witness, outside the hash
	rangeChain      byte = 0x05 // (single row) -> Chain, outside the hash
	rangeHashRecord byte = 0x06 // u64 index -> Chain, outside the hash
	rangeDefect     byte = 0x07 // u64 index, u32 n -> Defect, outside the hash
	rangeRestoring  byte = 0x27 // (single row) -> nothing: a Restore is unfinished, so the store cannot be opened
)

// clusterFeature declares the commands, key ranges and events of the cluster as a whole.
var clusterFeature = feature{
	commands: []commandSpec{
		command(version1, nodesOnly, withChange(cluster.initCluster), beforeInit, idempotent),
		command(version1, nodesOnly, withChange(cluster.openTerm), beforeInit, idempotent),
		command(version1, adminOfAll, (*txn).finalizeUpgrade),
		command(version2, nodesOnly, withChange(cluster.raiseIncarnation)),
		command(version12, nodesOnly, (*txn).recordCopyRevocations),
	},
	ranges: []keyRange{
		{rangeSystem, "system", restoreRewrite},
		{rangeClock, "clock", restoreRewrite},
		{rangeApplied, "applied", restoreRewrite},
		{rangeWitness, "witness", restoreRewrite},
		{rangeChain, "chain", restoreRewrite},
		{rangeHashRecord, "chain note", restoreDrop},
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

// Durations in nanoseconds. This package must not import time (META-1).
const (
	second = units.Second
	hour   = units.Hour
)

// DefaultSettings returns the settings that apply unless the configuration overrides them: a grace period of 1 hour, an
// upload lifetime of 24 hours, a deletion delay of 25 hours, and event limits of one million events and 90 days.
func DefaultSettings() *metav1.Settings {
	return &metav1.Settings{
		Grace:          hour,
		UploadLifetime: 24 * hour,
		DeleteDelay:    25 * hour,
		EventCount:     1_000_000,
		EventAge:       90 * 24 * hour,
	}
}

// cluster implements the commands for the cluster's identity, version, settings and nodes.
type cluster struct{ tx *change }

// initCluster sets the cluster's identity. It succeeds only once.
func (t cluster) initCluster(c *metav1.InitCluster) (*metav1.Result, error) {
	if id := t.tx.system.GetClusterId(); id != "" {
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
		// Stop the node: a rejection would make the result depend on the binary (META-7).
		return nil, ErrFormat
	}
	first := &metav1.Policy{Rules: c.GetPolicy().GetRules(), Revision: 1, Applied: t.tx.stamp()}
	hasFirst := len(first.GetRules()) > 0 && c.GetVersion() >= version10
	if errs := policy.Check(first); hasFirst && len(errs) > 0 {
		return nil, invalid(metav1.Noun_NOUN_POLICY, "first access rules: %v", errs[0])
	}
	row := proto.CloneOf(t.tx.system)
	row.ClusterId, row.Epoch, row.Incarnation = c.GetClusterId(), c.GetEpoch(), c.GetIncarnation()
	row.Version, row.Name = c.GetVersion(), c.GetName()
	row.FoundedWithTrash = c.GetVersion() >= version6
	t.tx.putSystem(row)
	if c.GetScrub() && c.GetVersion() >= version10 {
		t.tx.put(prefixKey(nil, rangeScrub), t.tx.newScrub(true))
	}
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_INIT_CLUSTER, Subject: c.GetClusterId()})
	if hasFirst {
		accounts(t).storePolicy(first)
		t.tx.rules = t.tx.rules.WithPolicy(first)
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_APPLY_POLICY, Subject: "1"})
	}
	if c.GetUser() != nil && c.GetVersion() >= version11 {
		return localUsers(t).create(c.GetUser())
	}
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

// openTerm records the leader of a term and its settings. The term never decreases.
func (t cluster) openTerm(c *metav1.OpenTerm) (*metav1.Result, error) {
	if c.GetTerm() < t.tx.system.GetTerm() {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "term: got %d, it is %d already", c.GetTerm(), t.tx.system.GetTerm())
	}
	s := c.GetSettings()
	if s == nil {
		s = t.tx.settings()
	}
	if err := checkSettings(s); err != nil {
		return nil, err
	}
	row := proto.CloneOf(t.tx.system)
	row.Term, row.Leader, row.Settings = c.GetTerm(), c.GetNodeId(), proto.CloneOf(s)
	t.recordIssuers(s)
	if t.inheritsSafeguards() {
		inheritSafeguards(row.GetSettings(), t.tx.system)
	}
	t.tx.noteRevocation(tightensSafeguards(t.tx.system, row))
	t.tx.putSystem(row)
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

// checkInitialized rejects a command until the cluster has an ID and settings.
func (t *change) checkInitialized() error {
	if t.system.GetClusterId() == "" || t.settings() == nil {
		return Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "cluster: is not initialized yet")
	}
	return nil
}

// anonymousLimit returns the limit that the cluster's settings put on access without a login.
func anonymousLimit(system *metav1.System) policy.AnonymousLimit {
	switch {
	case system.GetVersion() < version11:
	case system.GetSettings().GetForbidPublic():
		return policy.AnonymousNoAccess
	case system.GetSettings().GetForbidAnonymousPush():
		return policy.AnonymousNoPush
	}
	return policy.AnonymousUnlimited
}

func (t *change) putSystem(row *metav1.System) {
	t.system, t.rules = row, t.rules.WithAnonymousLimit(anonymousLimit(row))
	t.put(prefixKey(t.key[:0], rangeSystem), row)
	if row.GetVersion() > t.decoder.Version {
		t.system, t.rules, t.verdicts = t.decodeAt(row.GetVersion())
	}
}
