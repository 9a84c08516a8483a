package oci

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/internal/uploadid"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxWarnings limits the total size of the configured Warning headers, in bytes (distribution-spec, section "Warnings").
const maxWarnings = 4096

// Silence is the default idle timeout of a layer transfer. It matches deploy/haproxy.cfg. It is long because builders
// start several pushes at once and leave some of them waiting for minutes.
const Silence = 15 * time.Minute

// Metrics receives the handler's counters. Implementations must be safe for concurrent use and must not block.
type Metrics interface {
	// Pulled counts a GET of "manifests" or "blobs" by result: ok, denied, unauthenticated, not_found, refused (any other
	// 4xx), client_gone or error (a registry failure).
	Pulled(kind, result string)
	// Pushed counts a commit of "manifests" or "blobs".
	Pushed(kind string)
	// Received and Sent count blob bytes.
	Received(bytes int64)
	// Lost counts a blob that was marked as lost (BLOB-7).
	Lost()
	Sent(bytes int64)
}

// Cache reads layers from the fastest available source. It is called only for layers that the caller is authorized to
// read.
type Cache interface {
	Open(ctx context.Context, layer blobs.Layer, offset, length int64) (io.ReadCloser, error)
}

// Config configures a Handler. Optional fields take their default when zero.
type Config struct {
	// Ledger, Store and Access are required.
	Ledger meta.Ledger
	Store  blobs.Store
	Access Access
	// StoreName is the name of Store in the metadata. It is required.
	StoreName string
	// Adopted provides the stores that were imported in place. It may be nil.
	Adopted Adopted
	// Cache caches reads from Store for pulls. It may be nil.
	Cache Cache
	// Proxy fetches missing content for pull-through caches. If nil, they serve only cached content.
	Proxy *proxy.Proxy

	// UploadKeys is push.Config.UploadKeys. It must return the same keys as those that Access uses for tokens.
	UploadKeys func() []uploadid.Key
	// Attempts names new storage keys. It may be nil.
	Attempts blobs.Attempts

	// Delete allows DELETE of tags, manifests and blobs. If false, those requests get 405.
	Delete bool
	// ReadOnly, if not nil, is the error returned for every write request.
	ReadOnly error
	// Standby is true if every View is stale and no node of this site accepts pushes. Stale Views then serve all reads,
	// pulls are not recorded, and the rules of pull-through caches apply without a Proxy.
	Standby bool
	// RecentPulls serves successful pulls by digest with meta.Read.Recent.
	RecentPulls bool
	// Redirect redirects blob GETs to presigned URLs, if the store supports them.
	Redirect bool
	// AgentRedirect returns the URL at which the sender of an authorized blob GET gets the layer from its host's agent, or "". It
	// takes precedence over Redirect, and may be nil.
	AgentRedirect func(r *http.Request, digest string, size int64) string
	// RedirectLifetime is how long a presigned URL is valid. The default is 20 minutes. The maximum is 24 hours, because
	// garbage collection must not delete an object while a URL for it is valid (GC-6).
	RedirectLifetime time.Duration
	// CatalogMax and TagsMax are the maximum page sizes; a larger n is reduced. The defaults are 1,000 and 10,000. A tag
	// list request without n returns all tags.
	CatalogMax, TagsMax int
	// Platforms lists the platforms whose manifests must exist when an index is pushed, even if sparse indexes are
	// allowed.
	Platforms []Platform
	// Warnings are sent with every response as `Warning: 299 - "text"`. They may total at most 4096 bytes.
	Warnings []string
	// LocationBase is the prefix of "/v2/" in Location headers, such as "https://registry.example.org". By default
	// locations are relative, which works behind any reverse proxy.
	LocationBase string

	// IdleTimeout is how long a request or response body may make no progress. The default is Silence.
	IdleTimeout time.Duration
	// ProposeTimeout limits one proposal. The default is 10 seconds.
	ProposeTimeout time.Duration
	// SaveBytes and SaveInterval set how often an upload's progress is saved. The defaults are 64 MiB and 30 seconds.
	SaveBytes    int64
	SaveInterval time.Duration
	// PullsInterval is how long Run may delay further pulls of a manifest after reporting one. The default is 1 minute.
	PullsInterval time.Duration
	// PullsIgnore lists clients whose pulls are not recorded, so retention may delete images that only they pull. An
	// entry is user:NAME, robot:NAME, Scanners or agent:PATTERN. A pattern matches the whole User-Agent, ignoring case,
	// and * matches any text.
	PullsIgnore []string
	// PullsMarker is the path of a file that exists while pulls are unreported. If Run finds it at startup, it reports
	// that pulls were lost. It is optional.
	PullsMarker string

	// Owned returns an error unless the store has this cluster's ownership marker. It prevents marking blobs as lost
	// because of a wrong bucket or a missing mount. If nil, the check is skipped.
	Owned func(context.Context) error
	// Elsewhere returns an error if another node can see the object with this key and size. In that case this node's
	// store is misconfigured and the blob is not lost. If nil, the check is skipped.
	Elsewhere func(ctx context.Context, key string, size int64) error
	// Admit returns an error if no blob push may start on this node now. It is not called for requests that transfer
	// bytes, because Store rejects those itself. It may be nil.
	Admit func(context.Context) error
	// Regions is nil unless regions have their own stores.
	Regions push.Regions
	// Limit applies the rate limit to an authorized request. An error from Limit or Access that has the method
	// RetryAfter() string results in 429. If nil, there is no limit.
	Limit func(*http.Request, policy.Identity) error
	// Memory is the node's memory budget for requests. By default there is no limit.
	Memory budget.Budget
	// RequestID returns the request's ID for the audit log. It may be nil.
	RequestID func(context.Context) string
	// Log receives the details that are withheld from clients. By default they are discarded.
	Log *slog.Logger
	// Metrics may be nil.
	Metrics Metrics
	// Timing is called with the time that a request waited for "ledger" (the metadata store), "store" or "upstream",
	// before the response header is written. It may be nil.
	Timing func(ctx context.Context, phase string, took time.Duration)
	// OnError is called with the error of a failed request. It may be nil and must not block.
	OnError func(context.Context, error)
	// OnRename is called with the repository to which ?ns= mapped a request. It may be nil and must not block.
	OnRename func(ctx context.Context, repository string)
}

// Validate sets the defaults and returns an error for the first invalid field.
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
	c.setDefaults()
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

// ForPush returns the configuration of a Pusher that behaves like the handler's.
func (c *Config) ForPush() push.Config {
	return push.Config{
		Ledger: c.Ledger, Store: c.Store, StoreName: c.StoreName, Admit: c.Admit, Log: c.Log, Metrics: c.Metrics, Timing: c.Timing,
		ProposeTimeout: c.ProposeTimeout, SaveBytes: c.SaveBytes, SaveInterval: c.SaveInterval, UploadKeys: c.UploadKeys,
		Regions: c.Regions, Attempts: c.Attempts,
	}
}

func (c *Config) setDefaults() {
	c.RedirectLifetime = cmp.Or(c.RedirectLifetime, 20*time.Minute)
	c.CatalogMax = cmp.Or(c.CatalogMax, 1000)
	c.TagsMax = cmp.Or(c.TagsMax, 10_000)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, Silence)
	c.ProposeTimeout = cmp.Or(c.ProposeTimeout, push.DefaultProposeTimeout)
	c.SaveBytes = cmp.Or(c.SaveBytes, push.DefaultSaveBytes)
	c.SaveInterval = cmp.Or(c.SaveInterval, push.DefaultSaveInterval)
	c.PullsInterval = cmp.Or(c.PullsInterval, time.Minute)
	if c.RequestID == nil {
		c.RequestID = func(context.Context) string { return "" }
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
}

// nopMetrics discards all counts.
type nopMetrics struct{}

func (nopMetrics) Pulled(string, string) {}
func (nopMetrics) Pushed(string)         {}
func (nopMetrics) Received(int64)        {}
func (nopMetrics) Sent(int64)            {}
func (nopMetrics) Lost()                 {}
