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
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Path is where the console is mounted. Its pages lie below home.
const (
	Path = "/ui"
	home = Path + "/"
)

const (
	// pageTime bounds a request with all its calls. It is below the default of http.requesttimeout, so that a page can still
	// say what took too long.
	pageTime = 25 * time.Second
	// pagesAtOnce bounds the pages that are worked on, and turnTime how long one more waits for its turn. Strangers have turns
	// of their own, so that they keep out nobody who has logged in.
	pagesAtOnce     = 64
	strangersAtOnce = 16
	turnTime        = 2 * time.Second
	// formBound is how long the body of a form may be, in bytes. It is held while it arrives, by any number of strangers.
	formBound         = 1 << 20
	strangerFormBound = 64 << 10
)

// contentPolicy lets a page load the console's own files and nothing else (CONSOLE-3).
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Config is what the console stands on.
type Config struct {
	// Operators serves the operators' API. It finds the visitor in the context of a request. Required.
	Operators http.Handler
	// Logins knows who a visitor is, also in a registry without logins. Required.
	Logins *auth.Authenticator
	// OnPanic logs and counts a panic. It is called while that unwinds, so the stack is still there. Required.
	OnPanic func(r *http.Request, cause any)
	// Log takes the other defects of pages. Default: discarded.
	Log *slog.Logger
}

// Console is the handler of Path and all below it. It is safe for concurrent use.
type Console struct {
	cfg       Config
	calls     calls
	languages languages
	assets    assets
	mux       *http.ServeMux
	origins   *http.CrossOriginProtection
	// limit is nil without access.requests.perminute. Its turns are not those of pulls.
	limit                func(*http.Request, policy.Identity) error
	turns, strangerTurns chan struct{}
	// patterns are those of all pages and forms.
	patterns []string
}

// New reads the embedded templates and texts, and starts nothing.
func New(cfg Config) (*Console, error) {
	if cfg.Operators == nil || cfg.Logins == nil || cfg.OnPanic == nil {
		return nil, errors.New("console: Operators, Logins and OnPanic are required")
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	c := &Console{
		cfg: cfg, calls: newCalls(cfg.Operators), mux: http.NewServeMux(), origins: http.NewCrossOriginProtection(),
		limit: cfg.Logins.Limiter(), turns: make(chan struct{}, pagesAtOnce), strangerTurns: make(chan struct{}, strangersAtOnce),
	}
	var err error
	if c.assets, err = readAssets(); err != nil {
		return nil, err
	}
	if c.languages, err = readLanguages(c.assets); err != nil {
		return nil, err
	}
	c.routes()
	return c, nil
}

// Routes returns the patterns of all pages and forms, in the syntax of http.ServeMux.
func (c *Console) Routes() []string { return slices.Clone(c.patterns) }

// routes has a line for each area.
func (c *Console) routes() {
	c.routeFrame()
	c.routeLogin()
	c.routeLook()
	c.routeAct()
	c.routeCluster()
}

func (c *Console) routeFrame() {
	c.mux.Handle("GET "+Path, http.RedirectHandler(home, http.StatusFound))
	c.mux.Handle("GET "+assetPath+"{name}", c.assets)
	c.open("POST /ui/language", c.chooseLanguage)
	c.open("/", func(*visit) error { return refuse(http.StatusNotFound, "frame.nopage") })
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	// What http.headers opens of /v2/ to other origins, it does not open of a visitor's pages.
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

// handler answers a visit. If it returns an error it has written nothing, and the error's page is the answer.
type handler func(*visit) error

// get and post add a page and a form's target, by a pattern of http.ServeMux.
func (c *Console) get(pattern string, h handler)  { c.route("GET "+pattern, h, false) }
func (c *Console) post(pattern string, h handler) { c.route("POST "+pattern, h, false) }

// open adds a route, with its method, that is served also when the visitor cannot be identified. It needs no turn, so that anybody
// can log in and out at any time: it must be cheap, or have bounds of its own.
func (c *Console) open(pattern string, h handler) { c.route(pattern, h, true) }

func (c *Console) route(pattern string, h handler, open bool) {
	c.patterns = append(c.patterns, pattern)
	c.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), pageTime)
		defer cancel()
		v := &visit{
			console: c, w: w, r: r.WithContext(ctx), language: c.languages.of(r), yield: func() {},
			gone: func() bool { return errors.Is(r.Context().Err(), context.Canceled) },
		}
		if err := v.guarded(func() error { return c.serve(v, h, open) }); err != nil {
			v.fail(err)
		}
	})
}

func (c *Console) serve(v *visit, h handler, open bool) error {
	unknown := c.identify(v)
	switch {
	case c.origins.Check(v.r) != nil:
		return refuse(http.StatusForbidden, "frame.origin")
	case !utf8.ValidString(v.r.URL.Path): // no call would take a part of it
		return refuse(http.StatusNotFound, "frame.nopage")
	case unknown != nil && !open:
		return unknown
	}
	if err := v.readForm(); err != nil { // before the turn, which a slow sender would hold
		return err
	}
	if !open {
		if err := c.takeTurn(v); err != nil {
			return err
		}
		defer v.yield()
	}
	own := *v // a context that the handler ends must not be that of the error's page
	return h(&own)
}

// takeTurn sets v.yield, unless it refuses.
func (c *Console) takeTurn(v *visit) error {
	if c.limit != nil {
		if err := c.limit(v.r, policy.Identity{Subject: v.who.Subject}); err != nil { // by address without a login
			return err
		}
	}
	turns := c.turns
	if v.who.stranger() {
		turns = c.strangerTurns
	}
	select {
	case turns <- struct{}{}:
		v.yield = sync.OnceFunc(func() { <-turns })
		return nil
	case <-time.After(turnTime):
		return refuse(http.StatusTooManyRequests, "frame.busy")
	}
}
