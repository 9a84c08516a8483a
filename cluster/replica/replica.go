package replica

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Store is the primary store or the replica.
type Store struct {
	// Location names the bucket or directory in messages.
	Location string
	Blobs    blobs.Store
	Keys     blobs.KeyWriter
	Objects  blobs.Objects
	// DeleteObject deletes an object of Objects.
	DeleteObject func(ctx context.Context, name string) error
	// Archive holds the backups as they are stored, without decryption.
	Archive blobs.Archive
	// Prepare is called before the replica's marker is read. It returns an error if the store is not mounted, unless create
	// is true. It is nil for a bucket.
	Prepare func(create bool) error
	// Versions is nil for a directory. Only that of the replica is used.
	Versions Versions
}

// Config configures a Replica. All fields are required unless they have a default.
type Config struct {
	Ledger           meta.Ledger
	Primary, Replica Store
	// PrimaryName is the name of the primary store in the metadata. Imported returns a store that was imported in place.
	PrimaryName string
	Imported    func(name string) (blobs.Source, error)
	// Admit returns an error while this node's primary store is not the cluster's. Owns returns nil if the primary store's
	// ownership marker names this cluster.
	Admit, Owns func(context.Context) error
	// MayDelete returns an error while another copy of the cluster may need the expired objects. It may be nil.
	MayDelete func(context.Context) error
	// NotNewer returns an error if the replica may have a newer state of this cluster. It may be nil.
	NotNewer func(context.Context) error
	// MayBeLost returns an error if an object that this node finds missing or damaged must not be marked as lost.
	MayBeLost func(ctx context.Context, store, key string, size int64) error
	// Archived returns how far the log has been written to Primary.Archive.
	Archived func() backup.Archived
	// OnlyTicksAfter is the method of backup.Keeper. If it is nil, each clock tick counts as a change and is written to the marker.
	OnlyTicksAfter func(index uint64) bool
	// BackupKeys decrypt the backups, which are verified before they are copied. The zero value reads plain backups.
	BackupKeys crypt.Keys
	// SecretID returns the ID of the cluster secret that is in use. It may be nil.
	SecretID func() string
	// BytesPerSecond limits the rate at which layers are read to copy and verify them. 0 means no limit.
	BytesPerSecond int64
	// CheckpointBytes is the least distance between the checkpoints of a large layer. The default is paced.DefaultCheckpointBytes.
	CheckpointBytes int64
	// KeepFor is how far back the replica can be restored.
	KeepFor time.Duration
	// StandbyMaxAge is how old a standby's state may be. An idle cluster writes the marker at least twice in that time. By
	// default it writes the marker every 30 s.
	StandbyMaxAge time.Duration
	// MaxDeletePercent is the share of the layers, by number or size, above which a deletion needs approval.
	MaxDeletePercent int64
	Log              *slog.Logger
}

// Replica is one node's access to the replica. It is safe for concurrent use.
type Replica struct {
	cfg    Config
	reader *paced.Reader
	// damaged holds the keys that this node has found damaged in the primary store, and has not repaired yet.
	damaged damagedKeys
	// markerSuspect makes the leader confirm the marker now, because a read has found it missing or older than before.
	markerSuspect atomic.Bool
	// comparing is full during a call of Compare.
	comparing chan struct{}
	// Counters for metrics.
	copiedBytes, fallbacks, repairs atomic.Int64

	mu sync.Mutex // guards the fields below
	// marker is the last marker that was read or written, and markerErr is the error of the last attempt.
	marker    Marker
	markerErr error
	// missingSince is when the marker was first found missing. leadErr is why this node, as the leader, is not replicating
	// or cannot continue a swap.
	missingSince time.Time
	leadErr      error
}

// New returns a Replica. It starts no goroutines.
func New(c Config) *Replica {
	return &Replica{
		cfg:       c,
		reader:    paced.NewReader(c.BytesPerSecond),
		damaged:   damagedKeys{wake: make(chan struct{}, 1)},
		comparing: make(chan struct{}, 1),
	}
}

// resuming returns a reader whose progress in a large layer outlasts the leader. It may verify only objects of store, and copy
// only to store.
func (r *Replica) resuming(store Store) *paced.Reader {
	return r.reader.Resuming(job.Checkpoints{Ledger: r.cfg.Ledger, Actor: actor, Scope: store.Location}, r.cfg.CheckpointBytes)
}

const (
	// callTimeout limits one view, proposal or access to the marker.
	callTimeout = 10 * time.Second
	// watchInterval is how often every node reads the marker, and watchRetry is how often it does while there is a problem,
	// or in a directory, where requests are free.
	watchInterval, watchRetry = 30 * time.Second, 5 * time.Second
	// pageSize is the number of rows in one view or command.
	pageSize = 500
	// actor proposes the job's commands.
	actor = "system:replica"
)

// Run reads the marker periodically, and repairs the layers that reads have found damaged. It returns nil when ctx is
// canceled.
func (r *Replica) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { r.runRepairs(health.Part(ctx, "repair the primary store")) })
	for wait := time.Second; pace.Wait(ctx, wait); {
		wait = watchInterval
		_, _, err := r.readMarker(ctx, false)
		problem := r.jobProblem(ctx)
		if err != nil || problem != nil || r.isDirectory() {
			wait = watchRetry
		}
		health.Done(ctx, problem, time.Now().Add(wait))
	}
	wg.Wait()
	return nil
}

// view calls fn with a linearizable view, unless read says otherwise.
func (r *Replica) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return r.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() && !read.Local {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
				"no quorum: cannot confirm that the state is current")
		}
		return fn(v)
	})
}

func propose(ctx context.Context, ledger meta.Ledger, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := job.Propose(ctx, ledger, actor, c)
	return err
}

func setReplica(id string) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_SetReplica{SetReplica: &metav1.SetReplica{Id: id}}}
}
