package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
)

// Entries gives access to the applied part of this node's Raft log.
type Entries interface {
	// State returns the applied index and the head of the hash chain at that index.
	State() (applied uint64, chain []byte)
	// Entries returns the applied entries with an index greater than after, in order, up to about limit bytes. Raft's
	// internal entries have no data. chain is the head of the hash chain after the last entry, or nil if there are more
	// entries. An error of KIND_UNKNOWN means that some of the entries have been compacted.
	Entries(after uint64, limit int64) (entries []meta.LogEntry, chain []byte, err error)
}

// Metrics receives the status of backups. Its methods must return quickly and be safe for concurrent use.
type Metrics interface {
	// BackupVerified receives the time at which the latest complete backup was verified, or zero if there is none.
	BackupVerified(at time.Time)
	// BackupLag receives the number of log entries that are not yet archived, and how long the oldest has been waiting.
	BackupLag(entries uint64, waiting time.Duration)
	// BackupFailed counts a failure of StepFull, StepLog or StepRetain.
	BackupFailed(step string)
	// BackupIdle is called when this node stops being the leader, after which the other values are unknown.
	BackupIdle()
}

// The steps whose failures Metrics.BackupFailed counts: full snapshots, log archiving and retention.
const (
	StepFull   = "full"
	StepLog    = "log"
	StepRetain = "retain"
)

// Config configures what a Keeper backs up, where, and for how long.
type Config struct {
	// Ledger is the metadata store. It is required.
	Ledger meta.Ledger
	// Archive is the backup storage. If it is nil, the Keeper only manages the records of snapshots that were saved to
	// files.
	Archive blobs.Archive
	// PartialListings is true if Archive may omit objects that still exist, as Regional does while a store fails.
	PartialListings bool
	// Log is archived continuously to Archive. If it is nil, only full snapshots can be restored.
	Log Entries
	// Owns returns nil if it can prove that no other running cluster has this cluster's identity (GC-9). Backups are
	// never deleted without that proof. It is required if Archive is set.
	Owns func(context.Context) error
	// Copies lets backups continue after those of another copy of the cluster. If it is nil, such backups are an error.
	Copies OtherCopies
	// IsGuest, if not nil, reports whether backups are written under GuestID. Restart Run when its result changes.
	IsGuest func() bool
	// Schedule says when full snapshots are taken, in the syntax of package schedule and the node's time zone. The
	// default is @daily.
	Schedule string
	// Keep is the number of complete snapshots that are kept regardless of age, from 1 to 1,000. The default is 7.
	// Warning: deleted layers stay in the store for as long as a kept snapshot needs them (GC-6).
	Keep int
	// KeepFor is how long every complete snapshot is kept, regardless of Keep. The default is 0.
	KeepFor time.Duration
	// Release is the Pontoon version that is written into manifests.
	Release string
	// Logger and Metrics are required.
	Logger  *slog.Logger
	Metrics Metrics
	// Now returns the wall-clock time for Schedule. The default is time.Now.
	Now func() time.Time
}

// DefaultSchedule is the default of Config.Schedule.
const DefaultSchedule = "@daily"

func (c Config) withDefaults() Config {
	if c.Schedule == "" {
		c.Schedule = DefaultSchedule
	}
	if c.Keep == 0 {
		c.Keep = 7
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

// Validate returns a joined error that names each invalid field and its limits.
func (c Config) Validate() error {
	c = c.withDefaults()
	var failed []error
	if c.Ledger == nil || c.Logger == nil || c.Metrics == nil {
		failed = append(failed, errors.New("backup: ledger, logger and metrics must be set"))
	}
	if c.Archive != nil && c.Owns == nil {
		failed = append(failed, errors.New("backup: owns must be set with an archive"))
	}
	if _, err := ParseSchedule(c.Schedule); err != nil {
		failed = append(failed, err)
	}
	if c.Keep < 1 || c.Keep > 1000 {
		failed = append(failed, fmt.Errorf("backup: keep %d: must be 1 to 1000", c.Keep))
	}
	if c.KeepFor < 0 {
		failed = append(failed, fmt.Errorf("backup: keepfor %v: must not be negative", c.KeepFor))
	}
	return errors.Join(failed...)
}

// ParseSchedule parses a schedule in the syntax of package schedule. It returns a cron.Schedule for API compatibility.
func ParseSchedule(s string) (cron.Schedule, error) {
	parsed, err := schedule.Parse(s)
	if err != nil {
		return nil, fmt.Errorf("schedule %q: must be five fields as in cron, or @daily, @hourly, @every 6h: %w", s, err)
	}
	return parsed, nil
}
