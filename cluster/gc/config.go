package gc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrNotOwner is returned by a Mark if the store belongs to another cluster or cannot have an owner. Nothing is deleted
// from such a store (GC-9).
var ErrNotOwner = errors.New("the store does not belong to this cluster")

// ErrPostponed is returned by a Mark while another copy of the cluster may need the objects. It is no failure of a cycle.
var ErrPostponed = job.ErrPostponed

// Mark is the store's ownership marker, which must be checked before every delete (GC-9). It is unrelated to the mark phase.
type Mark interface {
	// Raise records that keys marked for deletion at or below the log index sweptThrough may be deleted from now on. A
	// nil error proves that the store belongs to this cluster, and that a restore of metadata from before sweptThrough will
	// be rejected. With an index of 0, Raise only proves ownership. If the store does not belong to this cluster, Raise
	// returns ErrNotOwner until an operator takes ownership.
	Raise(ctx context.Context, sweptThrough uint64) error
}

// Watcher receives the collector's events, for metrics. Its methods must return quickly and be safe for concurrent use.
type Watcher interface {
	// Running is called with the phase that is running on this node, or UNSPECIFIED if none is.
	Running(phase metav1.CyclePhase)
	// Ended is called for each cycle that this node finished. The cycle's Kept field counts the keys that are marked for
	// deletion but not yet deleted.
	Ended(cycle *metav1.Cycle)
}

// Defaults and limits of Config.
const (
	DefaultSchedule         = "@every 6h"
	DefaultDeletesPerSecond = 500
	maxDeletesPerSecond     = 100_000
	// FloorOrphanAge is the minimum and the default of Config.OrphanAge.
	FloorOrphanAge = 24 * time.Hour
	defaultPoll    = time.Second
	minPoll        = 10 * time.Millisecond
	maxPoll        = time.Minute
)

// Config configures a Collector. Ledger, Store, StoreName and Mark are required.
type Config struct {
	Ledger meta.Ledger
	// Store is the cluster's blob store, and StoreName is its name in the metadata.
	Store     blobs.Store
	StoreName string
	// Regions returns the regional stores, which replace Store and Mark unless there are none. It may be nil.
	Regions func(context.Context) []Region
	// Adopted provides the imported stores. Their keys are not deleted until the store is decommissioned. It may be nil.
	Adopted Adopted
	// CheckMigrated returns an error if an imported store has the last copy of a migrated layer. It may be nil.
	CheckMigrated func(ctx context.Context, store string) error
	// Mark is checked before every delete. Warning: if it always returns nil, two clusters that share a bucket can delete
	// each other's layers.
	Mark Mark
	// Schedule says when the next cycle is due, measured from the end of the previous cycle on the leader's wall clock,
	// in the syntax of package schedule. The default is "@every 6h". With "never", cycles run only on request.
	Schedule string
	// Untagged makes cycles delete manifests that have no tag, are in no index, and are not attached to an existing manifest.
	// The default is false. Warning: clients that pull only by digest lose images that were never tagged.
	Untagged bool
	// DeletesPerSecond limits the total rate of blobs marked for deletion, keys deleted and multipart uploads aborted, to
	// protect the latency of pushes. The range is 1 to 100,000 and the default is 500.
	DeletesPerSecond int
	// OrphanAge is the age, by the store's timestamp, at which an object or multipart upload that the metadata does not
	// record may be deleted (GC-7). The default and minimum is 24 h. The age protects data that is being written, in
	// addition to the checks against the metadata. Warning: a shorter age leaves less margin for a wrong clock or a paused node.
	OrphanAge time.Duration
	// UnsafeShort allows an OrphanAge below FloorOrphanAge. It is for tests.
	UnsafeShort bool
	// Poll is how often the leader checks whether a cycle is requested or due, from 10 ms to 1 min. The default is 1 s.
	Poll time.Duration
	// Watcher receives events. It may be nil.
	Watcher Watcher
	// Log is the logger. It may be nil.
	Log *slog.Logger
	// Now returns the wall-clock time, which is compared with the store's timestamps. The default is time.Now.
	Now func() time.Time
}

// withDefaults returns c with defaults in place of zero values.
func (c Config) withDefaults() Config {
	if c.Schedule == "" {
		c.Schedule = DefaultSchedule
	}
	if c.DeletesPerSecond == 0 {
		c.DeletesPerSecond = DefaultDeletesPerSecond
	}
	if c.OrphanAge == 0 {
		c.OrphanAge = FloorOrphanAge
	}
	if c.Poll == 0 {
		c.Poll = defaultPoll
	}
	if c.Regions == nil {
		c.Regions = func(context.Context) []Region { return nil }
	}
	if c.Adopted == nil {
		c.Adopted = noImportedStores{}
	}
	if c.Watcher == nil {
		c.Watcher = nopWatcher{}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

// Validate returns an error that names the first invalid field and its limits.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case c.Ledger == nil:
		return errors.New("gc: Ledger must be set")
	case c.Store == nil:
		return errors.New("gc: Store must be set")
	case c.StoreName == "":
		return errors.New("gc: StoreName must be set")
	case c.Mark == nil:
		return errors.New("gc: Mark must be set")
	case c.DeletesPerSecond < 1 || c.DeletesPerSecond > maxDeletesPerSecond:
		return fmt.Errorf("gc: DeletesPerSecond must be 1 to %d, is %d", maxDeletesPerSecond, c.DeletesPerSecond)
	case c.OrphanAge < 0:
		return fmt.Errorf("gc: OrphanAge must not be negative, is %v", c.OrphanAge)
	case c.OrphanAge < FloorOrphanAge && !c.UnsafeShort:
		return fmt.Errorf("gc: OrphanAge must be at least %v unless UnsafeShort is set, is %v", FloorOrphanAge, c.OrphanAge)
	case c.Poll < minPoll || c.Poll > maxPoll:
		return fmt.Errorf("gc: Poll must be %v to %v, is %v", minPoll, maxPoll, c.Poll)
	}
	_, err := parseSchedule(c.Schedule)
	return err
}

// parseSchedule parses Config.Schedule. It returns nil for "never".
func parseSchedule(s string) (*schedule.Schedule, error) {
	if s == "never" {
		return nil, nil
	}
	parsed, err := schedule.Parse(s)
	if err != nil {
		return nil, fmt.Errorf("gc: Schedule must be five cron fields, @every <duration> or never, is %q: %w", s, err)
	}
	return parsed, nil
}

// nopWatcher is a Watcher that does nothing.
type nopWatcher struct{}

func (nopWatcher) Running(metav1.CyclePhase) {}
func (nopWatcher) Ended(*metav1.Cycle)       {}
