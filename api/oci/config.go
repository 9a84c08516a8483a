package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxWarnings bounds the texts of all Warning headers together, in bytes
// (distribution-spec, section "Warnings").
const maxWarnings = 4096

// Silence is how long a client may be silent within a layer unless it is configured: as long as deploy/haproxy.cfg allows. Builders
// begin several pushes at once and leave some of them waiting for minutes.
const Silence = 15 * time.Minute

// Metrics counts. Safe for concurrent use; called on the request's path, so it must not block.
type Metrics interface {
	// Pulled counts a GET of "manifests" or "blobs" by its result: ok, denied,
	// unauthenticated, not_found, refused (any other 4xx), client_gone, error (the registry failed).
	Pulled(what, result string)
	// Pushed counts a commit of "manifests" or "blobs".
	Pushed(what string)
	// Received and Sent count bytes of blobs.
	Received(bytes int64)
	// Lost counts a blob that was marked lost (BLOB-7).
	Lost()
	Sent(bytes int64)
}

// Cache reads layers as the store would, from wherever that is quickest. It is asked only for what the ledger has shown to the caller.
type Cache interface {
	Open(ctx context.Context, layer blobs.Layer, offset, length int64) (io.ReadCloser, error)
}

// Config is what a Handler needs. Zero values of the optional fields mean their defaults.
type Config struct {
	// Ledger, Store and Access are required.
	Ledger meta.Ledger
	Store  blobs.Store
	Access Access
	// StoreName is the name by which the ledger knows Store. Required.
	StoreName string
	// Adopted has the other stores that rows of blobs name. Nil: there are none.
	Adopted Adopted
	// Cache stands before Store for what is sent to clients. Nil: there is none.
	Cache Cache
	// Proxy fetches what the repositories of proxies lack. Nil: they serve what they have.
	Proxy *proxy.Proxy

	// Delete allows DELETE of tags, manifests and blobs; without it they answer 405.
	Delete bool
	// ReadOnly answers every request that would write. Nil: they are taken.
	ReadOnly error
	// Redirect answers GET of a blob with a presigned URL of the store, where it can make one.
	Redirect bool
	// RedirectLifetime is how long such a URL is valid. Default 20 min, at most 24 h
	// (garbage collection waits for it, GC-6).
	RedirectLifetime time.Duration
	// CatalogMax and TagsMax bound one page of the lists; a larger n is lowered to it. Default 1,000 and 10,000. Who asks
	// for tags without n gets all of them.
	CatalogMax, TagsMax int
	// Platforms are those of an index whose manifests must be there although the ledger lets indexes lack some. Default: none.
	Platforms []Platform
	// Warnings are sent with every answer as `Warning: 299 - "text"`; together at most 4096 bytes.
	Warnings []string
	// LocationBase stands before "/v2/" in Location headers, such as
	// "https://registry.example.org". Default empty: relative, which survives every proxy.
	LocationBase string

	// IdleTimeout is how long a body may bring, or a reader take, no byte. Default Silence.
	IdleTimeout time.Duration
	// ProposeTimeout bounds one proposal. Default 10 s.
	ProposeTimeout time.Duration
	// SaveBytes and SaveInterval say how often an upload in progress is saved. Default 64 MiB and 30 s.
	SaveBytes    int64
	SaveInterval time.Duration
	// PullsInterval is how long further pulls of a manifest may wait after Run has reported one. Default 1 min.
	PullsInterval time.Duration
	// PullsIgnore are those whose pulls do not count: user:NAME, robot:NAME, Scanners, or agent:PATTERN for a whole User-Agent in
	// any case, with * for any text. Retention may delete what only they pull. Default: nobody.
	PullsIgnore []string
	// PullsMarker is a file that exists while pulls wait to be reported. Run reports them as lost if it finds it. Default: none.
	PullsMarker string

	// Owned asks the store whether it is the one that the ledger speaks of, and answers why it cannot be told: no blob is
	// marked lost in an empty bucket, or below a mount point without its mount. Nil: it is.
	Owned func(context.Context) error
	// Elsewhere answers an error when another node has the object of that key and length, and this one has not: then its
	// blob is not lost, and this node's store is the wrong one. Nil: there are no others.
	Elsewhere func(ctx context.Context, key string, size int64) error
	// Admit answers why no push of a blob may begin here now. What moves bytes asks Store, which refuses by itself. Nil: it may.
	Admit func(context.Context) error
	// Limit counts a request of who was let in, and may refuse it. An error of it or of Access that has the method
	// RetryAfter() string is answered with 429. Nil: there is no limit.
	Limit func(*http.Request, policy.Identity) error
	// RequestID answers the id of a request for the audit log. Default: none.
	RequestID func(context.Context) string
	// Log gets what the client is not told. Default: discard.
	Log *slog.Logger
	// Metrics may be nil.
	Metrics Metrics
	// Timing hears how long the request with this context waited for "ledger", "store" or "upstream", before
	// the header of the answer is written. May be nil.
	Timing func(ctx context.Context, phase string, took time.Duration)
	// OnError hears why the request with this context is not served. May be nil; must not block.
	OnError func(context.Context, error)
	// OnRename hears the repository that ?ns= has led the request with this context to. May be nil; must not block.
	OnRename func(ctx context.Context, repository string)
}

// Validate fills the defaults in and names the first field that is out of bounds.
func (c *Config) Validate() error {
	switch {
	case c.Ledger == nil:
		return errors.New("oci: Ledger is required")
	case c.Store == nil:
		return errors.New("oci: Store is required")
	case c.Access == nil:
		return errors.New("oci: Access is required")
	case c.StoreName == "":
		return errors.New("oci: StoreName is required")
	}
	c.defaults()
	if c.RedirectLifetime < time.Second || c.RedirectLifetime > 24*time.Hour {
		return fmt.Errorf("oci: RedirectLifetime is %s, expected 1s to 24h", c.RedirectLifetime)
	}
	for field, n := range map[string]int64{
		"CatalogMax": int64(c.CatalogMax), "TagsMax": int64(c.TagsMax), "IdleTimeout": int64(c.IdleTimeout),
		"ProposeTimeout": int64(c.ProposeTimeout), "SaveBytes": c.SaveBytes,
		"SaveInterval": int64(c.SaveInterval), "PullsInterval": int64(c.PullsInterval),
	} {
		if n < 1 {
			return fmt.Errorf("oci: %s is %d, expected more than 0", field, n)
		}
	}
	size := 0
	for _, text := range c.Warnings {
		size += len(warning(text))
	}
	if size > maxWarnings {
		return fmt.Errorf("oci: Warnings are %d bytes, expected at most %d", size, maxWarnings)
	}
	return nil
}

// ForPush answers what a Pusher needs to push as the handler does.
func (c *Config) ForPush() push.Config {
	return push.Config{
		Ledger: c.Ledger, Store: c.Store, StoreName: c.StoreName, Admit: c.Admit, Log: c.Log, Metrics: c.Metrics, Timing: c.Timing,
		ProposeTimeout: c.ProposeTimeout, SaveBytes: c.SaveBytes, SaveInterval: c.SaveInterval,
	}
}

func (c *Config) defaults() {
	orDefault(&c.RedirectLifetime, 20*time.Minute)
	orDefault(&c.CatalogMax, 1000)
	orDefault(&c.TagsMax, 10_000)
	orDefault(&c.IdleTimeout, Silence)
	orDefault(&c.ProposeTimeout, push.DefaultProposeTimeout)
	orDefault(&c.SaveBytes, push.DefaultSaveBytes)
	orDefault(&c.SaveInterval, push.DefaultSaveInterval)
	orDefault(&c.PullsInterval, time.Minute)
	if c.RequestID == nil {
		c.RequestID = func(context.Context) string { return "" }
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
}

func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// uncounted is no Metrics.
type uncounted struct{}

func (uncounted) Pulled(string, string) {}
func (uncounted) Pushed(string)         {}
func (uncounted) Received(int64)        {}
func (uncounted) Sent(int64)            {}
func (uncounted) Lost()                 {}
