package console

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Path is the URL path at which the console is mounted.
const (
	Path = "/ui"
	home = Path + "/"
)

const (
	// pageTimeout limits a request, including all its API calls. It is shorter than the default http.requesttimeout, so that
	// the page can still report what timed out.
	pageTimeout = 25 * time.Second
	// maxPages limits concurrent page requests, and slotTimeout is how long another request waits for a slot. Anonymous
	// visitors have separate slots, so they cannot lock out users who are logged in.
	maxPages          = 64
	maxAnonymousPages = 16
	slotTimeout       = 2 * time.Second
	// maxFormSize and maxAnonymousFormSize limit a form's body, in bytes. The anonymous limit is lower because bodies are
	// buffered before a slot is acquired.
	maxFormSize          = 1 << 20
	maxAnonymousFormSize = 64 << 10
)

// contentPolicy allows a page to load only the console's own files (CONSOLE-3).
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Config holds the console's dependencies.
type Config struct {
	// Operators is the handler of the admin API. It reads the visitor's identity from the request context. Required.
	Operators http.Handler
	// Logins identifies visitors. Required, even if the registry has no authentication.
	Logins *auth.Authenticator
	// OnPanic logs and counts a panic. It is called during recovery, so the stack is available. Required.
	OnPanic func(r *http.Request, cause any)
	// Memory is the node's memory budget for requests. By default there is no limit.
	Memory budget.Budget
	// Log receives other internal errors. Default: discard.
	Log *slog.Logger
}

// Console is the HTTP handler for Path and everything under it. It is safe for concurrent use.
type Console struct {
	cfg       Config
	api       apiClients
	languages languages
	assets    assets
	mux       *http.ServeMux
	origins   *http.CrossOriginProtection
	// limit is nil unless access.requests.perminute is set. Its budget is separate from that of pulls.
	limit                         func(*http.Request, policy.Identity) error
	slots, anonymousSlots         chan struct{}
	downloads, anonymousDownloads chan struct{}
	// patterns lists the routes of all pages and forms.
	patterns []string
}

// New returns a console with the embedded templates and translations. It starts no goroutines.
func New(cfg Config) (*Console, error) {
	if cfg.Operators == nil || cfg.Logins == nil || cfg.OnPanic == nil {
		return nil, errors.New("console: Operators, Logins and OnPanic are required")
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	c := &Console{
		cfg: cfg, api: newAPIClients(cfg.Operators), mux: http.NewServeMux(), origins: http.NewCrossOriginProtection(),
		limit: cfg.Logins.Limiter(), slots: make(chan struct{}, maxPages), anonymousSlots: make(chan struct{}, maxAnonymousPages),
		downloads: make(chan struct{}, maxDownloads), anonymousDownloads: make(chan struct{}, maxAnonymousDownloads),
	}
	var err error
	if c.assets, err = readAssets(); err != nil {
		return nil, err
	}
	if c.languages, err = embeddedLanguages(); err != nil {
		return nil, err
	}
	c.routes()
	return c, nil
}

// Routes returns the patterns of all pages and forms, in the syntax of http.ServeMux.
func (c *Console) Routes() []string { return slices.Clone(c.patterns) }

// routes registers the routes of each area.
func (c *Console) routes() {
	c.routeFrame()
	c.routeLogin()
	c.routeAccount()
	c.routeBrowse()
	c.routeActions()
	c.routeCluster()
	c.routeAdmin()
	c.routeLocalUsers()
	c.routeAudit()
	c.routeRetentionTab()
	c.routeProjects()
	c.routePolicies()
	c.routeReplication()
	c.routeSecurity()
	c.routeWebhooks()
}

func (c *Console) routeFrame() {
	c.mux.Handle("GET "+Path, http.RedirectHandler(home, http.StatusFound))
	c.mux.Handle("GET "+assetPath+"{name}", c.assets)
	c.open("POST /ui/language", c.chooseLanguage)
	c.open("/", func(*visit) error { return newConsoleError(http.StatusNotFound, "frame.nopage") })
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	// CORS headers from http.headers are meant for /v2/ and must not expose console pages to other origins.
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin") // with no-referrer, forms would carry "Origin: null"
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Robots-Tag", "noindex, nofollow")
	h.Set("Cache-Control", "no-store")
	c.mux.ServeHTTP(w, r)
}

// handler serves a visit. If it returns an error, it must not have written anything; the error page is then rendered.
type handler func(*visit) error

// get and post register a page and a form handler, with an http.ServeMux pattern.
func (c *Console) get(pattern string, h handler)  { c.route("GET "+pattern, h, false) }
func (c *Console) post(pattern string, h handler) { c.route("POST "+pattern, h, false) }

// open registers a route that is served even if the visitor cannot be identified. The pattern includes the method. The
// route needs no slot, so that logging in and out always works. Its handler must therefore be cheap or have its own
// limits.
func (c *Console) open(pattern string, h handler) { c.route(pattern, h, true) }

func (c *Console) route(pattern string, h handler, open bool) {
	c.patterns = append(c.patterns, pattern)
	c.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		v := &visit{
			console: c, w: w, r: r.WithContext(ctx), language: c.languages.of(r), releaseSlot: func() {},
			clientGone: func() bool { return errors.Is(r.Context().Err(), context.Canceled) },
		}
		err := v.recovering(func() error { return c.serve(v, h, open) })
		if errors.Is(err, http.ErrAbortHandler) {
			panic(http.ErrAbortHandler) // the way to make net/http abort a download that has begun
		}
		if err != nil {
			v.fail(err)
		}
	})
}

func (c *Console) serve(v *visit, h handler, open bool) error {
	identifyErr := c.identify(v)
	switch {
	case c.origins.Check(v.r) != nil:
		return newConsoleError(http.StatusForbidden, "frame.origin")
	case !utf8.ValidString(v.r.URL.Path): // the API accepts only UTF-8
		return newConsoleError(http.StatusNotFound, "frame.nopage")
	case identifyErr != nil && !open:
		return identifyErr
	}
	memory := c.cfg.Memory.AdminRequests.Reserve()
	defer memory.Release()
	if err := v.readForm(&memory); err != nil { // before acquiring a slot, which a slow client would hold
		return err
	}
	if !open {
		if err := c.acquireSlot(v); err != nil {
			return err
		}
		defer v.releaseSlot()
	}
	memory.Release()   // the handler's API calls reserve from the same pool
	handlerVisit := *v // a copy, so that a context cancelled by the handler does not affect the error page
	return h(&handlerVisit)
}

// acquireSlot applies the rate limit and waits for a slot. On success it sets v.releaseSlot.
func (c *Console) acquireSlot(v *visit) error {
	if c.limit != nil {
		if err := c.limit(v.r, policy.Identity{Subject: v.user.Subject}); err != nil { // anonymous visitors are limited by address
			return err
		}
	}
	return v.waitForSlot(c.slots, c.anonymousSlots)
}

func (v *visit) waitForSlot(slots, anonymousSlots chan struct{}) error {
	if v.user.anonymous() {
		slots = anonymousSlots
	}
	select {
	case slots <- struct{}{}:
		v.releaseSlot = sync.OnceFunc(func() { <-slots })
		return nil
	case <-time.After(slotTimeout):
		return newConsoleError(http.StatusTooManyRequests, "frame.busy")
	}
}
