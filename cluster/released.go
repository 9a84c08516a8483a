package cluster

import (
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/trust"
)

// Released names that forward to other packages, for compatibility.
type (
	// Peer is an alias for [gossip.Peer].
	Peer = gossip.Peer
	// PeerMeta is an alias for [gossip.PeerMeta].
	PeerMeta = gossip.PeerMeta
	// LogDisk is an alias for [raftlog.Disk].
	LogDisk = raftlog.Disk
	// Applier is an alias for [state.Applier].
	Applier = state.Applier
	// Space is an alias for [disk.Space].
	Space = disk.Space
	// SpaceFigures is an alias for [disk.Figures].
	SpaceFigures = disk.Figures
	// SpaceLevel is an alias for [disk.Level].
	SpaceLevel = disk.Level
	// Trust is an alias for [trust.Trust].
	Trust = trust.Trust
	// OperatorCA is an alias for [trust.OperatorCA].
	OperatorCA = trust.OperatorCA
	// SealingKey is an alias for [trust.SealingKey].
	SealingKey = trust.SealingKey
)

// NewTrust calls [trust.New].
func NewTrust(secrets []string, nodeID string, now func() time.Time) (*Trust, error) {
	return trust.New(secrets, nodeID, now)
}

// GenerateSecret calls [trust.GenerateSecret].
func GenerateSecret() string { return trust.GenerateSecret() }

// ReadSecretFile calls [trust.ReadSecretFile].
func ReadSecretFile(path string) (secrets []string, warning string, err error) {
	return trust.ReadSecretFile(path)
}

// Roomy, Low and Full are the space levels of package disk.
const (
	Roomy = disk.Roomy
	Low   = disk.Low
	Full  = disk.Full
)

// NewSpace calls [disk.NewSpace].
func NewSpace(dir string, minFree, ballast int64) *Space { return disk.NewSpace(dir, minFree, ballast) }
