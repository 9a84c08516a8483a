package push

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/uploadid"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Default values for Config.
const (
	DefaultProposeTimeout = 10 * time.Second
	DefaultSaveBytes      = 64 << 20
	DefaultSaveInterval   = 30 * time.Second
)

// Metrics receives push counters. Implementations must be safe for concurrent use and must not block.
type Metrics interface {
	// Pushed counts a commit of "manifests" or "blobs".
	Pushed(kind string)
	// Received counts blob bytes.
	Received(bytes int64)
}

// Config configures a Pusher. Optional fields take their default when zero.
type Config struct {
	// Ledger, Store and StoreName are required. StoreName is the name of Store in the metadata.
	Ledger    meta.Ledger
	Store     blobs.Store
	StoreName string
	// Attempts names new storage keys. It may be nil.
	Attempts blobs.Attempts

	// Regions is nil unless regions have their own stores. They then replace Store.
	Regions Regions
	// OneCopy exempts blobs from the two-copy rule. It is for pull-through caches.
	OneCopy bool

	// Admit returns an error if no upload or mount may start on this node now. It is not called for transfers of bytes,
	// because Store rejects those itself. It may be nil.
	Admit func(context.Context) error
	// UploadKeys returns the keys that authenticate the IDs of deferred uploads. The first signs. If it is nil, uploads are
	// not deferred.
	UploadKeys func() []uploadid.Key
	// ProposeTimeout limits one proposal. The default is DefaultProposeTimeout.
	ProposeTimeout time.Duration
	// SaveBytes and SaveInterval set how often an upload's progress is saved. The defaults are DefaultSaveBytes and
	// DefaultSaveInterval.
	SaveBytes    int64
	SaveInterval time.Duration
	// Log receives errors that are not returned to the caller. By default they are discarded.
	Log *slog.Logger
	// Metrics may be nil.
	Metrics Metrics
	// Timing is called with the time that a push waited for "ledger" (the metadata store) or "store". It may be nil.
	Timing func(ctx context.Context, phase string, took time.Duration)
}

// Validate sets the defaults and returns an error if a field is invalid.
func (c *Config) Validate() error {
	switch {
	case c.Ledger == nil, c.Store == nil, c.StoreName == "":
		return errors.New("push: Ledger, Store and StoreName are required")
	case c.ProposeTimeout < 0, c.SaveBytes < 0, c.SaveInterval < 0:
		return errors.New("push: ProposeTimeout, SaveBytes and SaveInterval must not be negative")
	}
	c.ProposeTimeout = cmp.Or(c.ProposeTimeout, DefaultProposeTimeout)
	c.SaveBytes = cmp.Or(c.SaveBytes, DefaultSaveBytes)
	c.SaveInterval = cmp.Or(c.SaveInterval, DefaultSaveInterval)
	if c.Admit == nil {
		c.Admit = func(context.Context) error { return nil }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = nopMetrics{}
	}
	if c.Timing == nil {
		c.Timing = func(context.Context, string, time.Duration) {}
	}
	return nil
}

// nopMetrics discards all counts.
type nopMetrics struct{}

func (nopMetrics) Pushed(string)  {}
func (nopMetrics) Received(int64) {}
