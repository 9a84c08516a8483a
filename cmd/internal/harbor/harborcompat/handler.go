// Package harborcompat serves the read-only routes of Harbor's API that GitLab, Jenkins and Backstage use.
//
// # Guarantees
//
//   - Logins, token scopes and rate limits are those of the registry API. Lists of projects and repositories, and their totals,
//     include only repositories that the caller may list. Artifacts need the permission to pull.
//   - A response is built from one View, against which the caller is authorized again.
//   - An unknown route, parameter, filter or order is an error, because a script would act on an unfiltered list.
//   - The rows that a request reads, and the number of requests that read at the same time, are limited.
//
// # Non-guarantees
//
//   - IDs are hashes of names. They differ from Harbor's IDs, and can collide.
//   - Harbor's lists have totals and page numbers, so each page reads one row for every item of the list.
package harborcompat

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxReaders is the number of requests that read metadata at the same time. Others wait until their deadline.
const maxReaders = 4

// Config configures a Handler.
type Config struct {
	// Enabled is harborapi.enabled. If it is false, every request gets an error that names the setting.
	Enabled bool
	Ledger  meta.Ledger
	Auth    *auth.Authenticator
	// Limit counts a request against the caller's rate limit. It may be nil.
	Limit func(*http.Request, policy.Identity) error
	// Store opens manifests that are too large for the metadata store. If it is nil, their sizes exclude their layers.
	Store anatomy.Open
	Log   *slog.Logger
	// Memory is the node's memory budget for requests. By default there is no limit.
	Memory api.MemoryBudget
}

// Handler is the http.Handler for the paths below auth.HarborAPIPath. It is safe for concurrent use.
type Handler struct {
	cfg     Config
	images  *anatomy.Source
	readers chan struct{}
	waiting await.Room
}

// New returns a Handler.
func New(c Config) *Handler {
	return &Handler{cfg: c, images: anatomy.NewSource(c.Store), readers: make(chan struct{}, maxReaders)}
}

// call is the state of one request.
type call struct {
	*Handler
	target
	r        *http.Request
	query    url.Values
	identity policy.Identity
	required policy.Access
	// header and body are the response. They are sent after the View is closed, so that a slow client holds no View.
	header http.Header
	body   []byte
	memory api.MemoryReservation

	view   *meta.View
	rights policy.Rights
	reader *anatomy.Reader
	// waited is true once the request has waited for a scan.
	waited bool
	// These count the work of the request, for its limits.
	countedRows                         int64
	readTags, readFindings, usedReaders int
}

// ServeHTTP handles one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, r: r, header: w.Header(), memory: h.cfg.Memory.Listings.Reserve()}
	defer c.memory.Release()
	c.header.Set("Content-Type", "application/json")
	c.header.Set("Cache-Control", "no-store")
	c.header.Set("X-Content-Type-Options", "nosniff")
	if err := c.serve(r.Context()); err != nil {
		c.writeError(w, err)
		return
	}
	c.reader = nil                  // only the body is reserved
	_, _ = c.memory.Send(w, c.body) // the client may have disconnected
}

func (c *call) serve(ctx context.Context) (err error) {
	if !c.cfg.Enabled {
		return notFound("this registry is Pontoon, and its Harbor-compatible API is disabled: the operator can set harborapi.enabled")
	}
	if c.r.Method != http.MethodGet && c.r.Method != http.MethodHead {
		return errReadOnly
	}
	c.target, err = parseTarget(c.r.Method, c.r.URL.EscapedPath())
	if err != nil {
		return err
	}
	c.query, err = c.route.parseQuery(c.r.URL.RawQuery)
	if err != nil {
		return err
	}
	if c.route.verb == "" {
		return c.route.handle(c)
	}
	c.required = policy.Access{Repository: c.repository, Verb: c.route.verb}
	api.NoteRepository(ctx, c.repository)
	if err := c.authorize(); err != nil {
		return err
	}
	return c.cfg.Auth.Challenge(c.r, c.readAfterScan(ctx), c.required)
}

// setView selects the View to read. The old name of a renamed repository is authorized and served as its new name.
func (c *call) setView(v *meta.View) {
	v.SkipHotRows() // the row cache is reserved for pulls
	c.view = v
	if c.repository != "" {
		c.repository = v.Access().Resolve(c.required.Repository)
		c.project = meta.ProjectOf(c.repository)
	}
}

func (c *call) authorize() (err error) {
	c.identity, err = c.cfg.Auth.Authorize(c.r, c.required)
	switch {
	case err != nil:
		return err
	case c.identity.Method == policy.MethodScan:
		return forbidden("the token of a scanner is valid only for pulling its image")
	case c.cfg.Limit != nil:
		return c.cfg.Limit(c.r, c.identity)
	}
	return nil
}

// read calls the route's handler with a View.
func (c *call) read(ctx context.Context) error {
	select {
	case c.readers <- struct{}{}:
		defer func() { <-c.readers }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := c.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		if err := v.Access().Judge(c.identity, c.required); err != nil {
			return err
		}
		c.rights, err = v.Access().Rights(c.identity)
		if err != nil {
			return err
		}
		c.setView(v)
		return c.route.handle(c)
	})
	if err != nil {
		return err
	}
	return c.memory.Grow(ctx, int64(len(c.body))) // until then, maxReaders limits the memory
}

func respond[T any](c *call, value T) (err error) {
	c.body, err = json.Marshal(value)
	return err
}

func (c *call) ping() error {
	c.header.Set("Content-Type", "text/plain")
	c.body = []byte("Pong")
	return nil
}

// systemInfo responds with constants, because the route needs no login. Clients choose their API by the version's first number.
func (c *call) systemInfo() error {
	c.body = []byte(`{"harbor_version":"v2.0.0-pontoon","self_registration":false}`)
	return nil
}
