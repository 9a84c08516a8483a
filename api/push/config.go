package push

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Defaults of Config.
const (
	DefaultProposeTimeout = 10 * time.Second
	DefaultSaveBytes      = 64 << 20
	DefaultSaveInterval   = 30 * time.Second
)

// Metrics counts. Safe for concurrent use; it must not block.
type Metrics interface {
	// Pushed counts a commit of "manifests" or "blobs".
	Pushed(what string)
	// Received counts bytes of blobs.
	Received(bytes int64)
}

// Config is what a Pusher needs. Zero values of the optional fields mean their defaults.
type Config struct {
	// Ledger and Store are required, and so is StoreName, by which the one knows the other.
	Ledger    meta.Ledger
	Store     blobs.Store
	StoreName string

	// Admit answers why no upload or mount may begin here now. What moves bytes asks Store, which refuses by itself. Nil: it may.
	Admit func(context.Context) error
	// ProposeTimeout bounds one proposal.
	ProposeTimeout time.Duration
	// SaveBytes and SaveInterval say how often an upload in progress is saved.
	SaveBytes    int64
	SaveInterval time.Duration
	// Log gets what the caller is not told. Default: discard.
	Log *slog.Logger
	// Metrics may be nil.
	Metrics Metrics
	// Timing hears how long the push with this context waited for "ledger" or "store". May be nil.
	Timing func(ctx context.Context, phase string, took time.Duration)
}

// Validate fills the defaults in and names what is out of bounds.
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
		c.Metrics = uncounted{}
	}
	if c.Timing == nil {
		c.Timing = func(context.Context, string, time.Duration) {}
	}
	return nil
}

// uncounted is no Metrics.
type uncounted struct{}

func (uncounted) Pushed(string)  {}
func (uncounted) Received(int64) {}
