package verification

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Config configures a Job.
type Config struct {
	Ledger meta.Ledger
	// Log is this node's Raft log. It is nil if the log is not archived.
	Log backup.Entries
	// Scheduled is true if the checks run every Interval. Otherwise they run only on request.
	Scheduled bool
	Interval  time.Duration
	// Layers and Bytes limit the sample of each store, and BytesPerSecond the rate at which it is read.
	Layers                int
	Bytes, BytesPerSecond int64
	// MayScrub is true if a bad sample may start a pass of the scrub.
	MayScrub bool
	// Scratch is the directory of the scratch state, which the job creates and deletes. Room returns an error if it may not grow.
	Scratch string
	Room    func() error
	Keys    crypt.Keys
	// Primary is nil if backups are off. Replica is nil without a replica.
	Primary, Replica *Site
	// Regions has the regional stores. StoresChanged reports whether these or the imported stores have changed, which ends Job.Run.
	// It may be nil.
	Regions       []*Site
	StoresChanged func(context.Context) bool
	// SecretAtRisk reports whether a restore needs a cluster secret that is only in the data directory. It may be nil.
	SecretAtRisk func(context.Context) bool
	// PrimaryName is the name of Primary's store in messages. The default is "the primary store".
	PrimaryName string
	Logger      *slog.Logger
}

// Site is a store with its backups.
type Site struct {
	// Location identifies the store and the backup location.
	Location string
	// Region is empty unless the site is in Config.Regions.
	Region string
	// Archive holds the backups as they are stored. If Archive, Source or Inspect is nil, the site lacks the respective check.
	Archive blobs.Archive
	// Source returns the store that holds the layers with the given store name.
	Source func(name string) (blobs.Source, error)
	// Inspect returns an error if a setting of the store will destroy data.
	Inspect func(context.Context) (Placement, error)
	// Skips reports whether a layer is not expected here, for example because it has yet to arrive from another region. It may be nil.
	Skips func(*meta.View, *metav1.Blob) bool
	// Directory is the path of a backup directory that holds no store, and so has no ownership marker. Otherwise it is empty.
	Directory string
	// InDataDir is true if the store or the backups would be lost with the data directory.
	InDataDir bool
	// Open returns the index up to which Archive should have the log. It fails while the site must not be checked, for example
	// because it is the wrong store. Another job must report that error, unless it is ErrPending.
	Open func(context.Context) (through uint64, err error)
	// Owns returns an error if damaged backups must not be replaced.
	Owns func(context.Context) error
	// Lag returns the period whose changes the site lacks, or a known reason not to rely on the site. It sends no request.
	Lag func(context.Context) (time.Duration, error)
}

// Placement says which storage a site shares, and would be lost with.
type Placement struct {
	OnDataDisk, WithOtherStore Sharing
	BackupsOnDataDisk          bool
	// RulesUnread is true if the lifecycle rules of a bucket could not be read, or it could not be compared with another.
	RulesUnread bool
	// RulesHidden is true if a service never shows its lifecycle rules. MayShareSite is true if another store uses the same service.
	// The operator's confirmations clear them.
	RulesHidden, MayShareSite bool
}

// Sharing says whether two locations would be lost together. A greater value is worse.
type Sharing int

// The values of Sharing. MaybeShared is for directories on one network mount, which can span several volumes of a server.
const (
	Separate Sharing = iota
	MaybeShared
	Shared
)

func (s *Site) skips(v *meta.View, blob *metav1.Blob) bool { return s.Skips != nil && s.Skips(v, blob) }

func (c *Config) storesChanged(ctx context.Context) bool {
	return c.StoresChanged != nil && c.StoresChanged(ctx)
}

// ErrPending means that a site is still receiving its first backup or its layers.
var ErrPending = errors.New("not verified yet")

// actor proposes the job's commands.
const actor = "system:verification"

// callTimeout limits a proposal.
const callTimeout = 10 * time.Second

func (c *Config) view(ctx context.Context, fn func(*meta.View) error) error {
	return c.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func (c *Config) propose(ctx context.Context, command *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	command.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: actor, Method: "system"}}
	_, err := c.Ledger.Propose(ctx, command)
	return err
}

// throttle returns a function to call after each step of long work. It reports progress, and limits the work to a quarter of a core.
func throttle(ctx context.Context) func() error {
	rhythm := pace.Rhythm{Stint: time.Millisecond, Times: 3, Most: 50 * time.Millisecond, Begun: time.Now()}
	return func() error {
		health.Progress(ctx)
		return rhythm.Rest(ctx)
	}
}
