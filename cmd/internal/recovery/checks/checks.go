// Package checks connects the two jobs that check stored data to the stores of a member: the scrub, which reads and repairs layers,
// and the verification, which proves that backups can be restored. Packages cluster/scrub and verification implement the jobs,
// and state their guarantees.
package checks

import (
	"errors"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/scrub"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// Config holds the dependencies of the checks. All fields are required.
type Config struct {
	Settings *config.Config
	Node     *cluster.Node
	// Pause is also the ledger for commands.
	Pause   *outdated.Guard
	Storage *storage.Member
	Metrics *metrics.Registry
	Log     *slog.Logger
}

// Checks is a member's part in the scrub and the verification.
type Checks struct {
	// Verification provides the leader's results on every node.
	Verification verification.Service

	cfg     *config.Config
	node    *cluster.Node
	pause   *outdated.Guard
	storage *storage.Member
	log     *slog.Logger
	copies  scrub.Regions
	// storeInDataDir and storeOnDataDisk are determined at startup, so that the status does not wait for a mount.
	storeInDataDir  map[*storage.Store]bool
	storeOnDataDisk map[*storage.Store]verification.Sharing
}

// New registers the services and metrics of the checks. Call it before the node runs.
func New(c Config) (*Checks, error) {
	k := &Checks{
		cfg: c.Settings, node: c.Node, pause: c.Pause, storage: c.Storage, log: c.Log,
		storeInDataDir: map[*storage.Store]bool{}, storeOnDataDisk: map[*storage.Store]verification.Sharing{},
	}
	for _, s := range []*storage.Store{c.Storage.Stores.First, c.Storage.Stores.Second} {
		// A mount that hangs is not the data disk, which responds.
		if s != nil && s.Settings.CheckResponds() == nil {
			k.storeInDataDir[s], k.storeOnDataDisk[s] = k.inDataDir(s.Settings), c.Storage.Inventory.OnDataDisk(s.Settings)
		}
	}
	k.copies = k.openCopyChecker()
	return k, errors.Join(k.openVerification(), c.Metrics.WatchScrub(k.scrubStats))
}
