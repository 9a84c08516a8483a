package oci

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Headers of our own.
const (
	headerRevision    = "Pontoon-Revision"
	headerMinRevision = "Pontoon-Min-Revision"
	headerFeatures    = "Pontoon-Features"
	headerDigest      = "Docker-Content-Digest"
)

// Handler answers /v2/. It is an http.Handler, safe for concurrent use.
type Handler struct {
	Config
	endpoints map[target]map[string]endpoint
	pushes    *push.Pusher
	writers   writers
	pulls     pulls
	heldPulls await.Room
	ignored   ignored
	buffers   sync.Pool
	wide      wideBuffers
	// reporting is true once Run has started. Without Run, no pulls are recorded.
	reporting atomic.Bool
}

// endpoint is one method of a target: what it asks of Access, and what it does.
type endpoint struct {
	// verb is what is asked for the repository; empty asks for a login only.
	verb policy.Verb
	do   func(*call) error
}

// call is one request on its way.
type call struct {
	*Handler
	route
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	who   policy.Identity
	// asked is what the endpoint needs the caller to be allowed.
	asked []policy.Access
	// min is Pontoon-Min-Revision.
	min uint64
	// sent is true once the header of the answer is out; stale once a View was.
	sent, stale bool
	// urgentPull is true if the pull must be recorded before the response is sent.
	urgentPull bool
	// cachedDigest is set if a pull-through cache already had the manifest that was requested by digest.
	cachedDigest bool
	// from is what fills the repository, once a View has shown that; nil for all but reads through a proxy.
	from *meta.Proxied
	// arriving reads the blob while it is fetched; nil for one that is stored.
	arriving func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// values has room for those of a pull's headers; so many are taken.
	values [7]string
	taken  int
}

// New makes a Handler. It starts nothing; Run may be called to propose pull counts.
func New(c Config) (*Handler, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	pushes, err := push.New(c.ForPush())
	if err != nil {
		return nil, err
	}
	h := &Handler{Config: c, pushes: pushes, pulls: pulls{some: make(chan struct{}, 1)}}
	for _, entry := range c.PullsIgnore {
		if err := h.ignored.add(entry); err != nil {
			return nil, fmt.Errorf("oci: PullsIgnore: %w", err)
		}
	}
	h.buffers.New = func() any { b := make([]byte, 128<<10); return &b }
	read := func(verb policy.Verb, do func(*call) error) map[string]endpoint {
		return map[string]endpoint{http.MethodGet: {verb, do}, http.MethodHead: {verb, do}}
	}
	with := func(table map[string]endpoint, method string, verb policy.Verb, do func(*call) error) map[string]endpoint {
		table[method] = endpoint{verb, do}
		return table
	}
	uploading := func(do func(uploader) error) func(*call) error {
		return func(c *call) error { return do(uploader{c, c.pusher(meta.ActorOf(c.who))}) }
	}
	h.endpoints = map[target]map[string]endpoint{
		base:      read("", (*call).ping),
		catalog:   read(policy.List, (*call).listRepositories),
		tagList:   read(policy.Pull, (*call).listTags),
		history:   read(policy.Pull, (*call).listHistory),
		referrers: read(policy.Pull, (*call).listReferrers),
		blobsOf:   with(read(policy.Pull, (*call).getBlob), http.MethodDelete, policy.Delete, (*call).deleteBlob),
		manifests: with(with(read(policy.Pull, (*call).getManifest),
			http.MethodPut, policy.Push, (*call).putManifest),
			http.MethodDelete, policy.Delete, (*call).deleteManifest),
		uploads: {http.MethodPost: {policy.Push, uploading(uploader.postUpload)}},
		upload: with(with(with(read(policy.Push, uploading(uploader.getUpload)),
			http.MethodPatch, policy.Push, uploading(uploader.patchUpload)),
			http.MethodPut, policy.Push, uploading(uploader.putUpload)),
			http.MethodDelete, policy.Push, uploading(uploader.deleteUpload)),
	}
	return h, nil
}

// ServeHTTP answers one request: it is the only place where errors are written.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, w: w, r: r, query: parameters(r.URL)}
	c.set("Docker-Distribution-Api-Version", "registry/2.0")
	for _, text := range h.Warnings {
		w.Header().Add("Warning", warning(text))
	}
	guardBody(w, r, h.IdleTimeout)
	err := c.unproven(c.serve())
	c.countPull(err)
	switch {
	case err == nil:
	case turnedAway(err) && c.target != manifests && r.ProtoMajor == 1 && r.ContentLength != 0:
		c.refuseSender(err)
	default:
		c.writeError(c.challenged(err))
	}
}

// parameters reads a query, in which a second "?" begins one more: scripts append "?digest=" to the address of an upload,
// whether it has a query or not.
func parameters(u *url.URL) url.Values {
	if u.RawQuery == "" {
		return nil
	}
	query, _ := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "?", "&")) // what cannot be read is left out, as by URL.Query
	return query
}

func (c *call) serve() error {
	var err error
	if c.route, err = parseRoute(c.r.URL.Path); err != nil {
		return err
	}
	if c.r.Method == http.MethodOptions {
		return c.preflight()
	}
	e, ok := c.endpoints[c.target][c.r.Method]
	if !ok {
		return c.wrongMethod()
	}
	if err := c.rename(); err != nil {
		return err
	}
	if err := c.authorize(e.verb); err != nil {
		return err
	}
	if c.ReadOnly != nil && writes(c.r.Method) {
		return c.ReadOnly
	}
	if err := c.limit(); err != nil {
		return err
	}
	if v := c.r.Header.Get(headerMinRevision); v != "" {
		if c.min, err = strconv.ParseUint(v, 10, 64); err != nil {
			return invalid(metav1.Noun_NOUN_CURSOR, "%s: got %q, expected a decimal number", headerMinRevision, clip(v))
		}
	}
	return e.do(c)
}

func writes(method string) bool { return method != http.MethodGet && method != http.MethodHead }

// turnedAway says whether a quota, a freeze, a proxy or Config.ReadOnly has refused, which may be before the body was read.
func turnedAway(err error) bool {
	return push.OverQuota(err) || meta.NounOf(err) == metav1.Noun_NOUN_FREEZE || meta.NounOf(err) == metav1.Noun_NOUN_PROXY
}

func (c *call) wrongMethod() error {
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED,
		"method: got %s, expected one of %s", clip(c.r.Method), c.allow(c.r.Method))
}

// preflight answers before any login: a browser asks without credentials whether it may send them (Fetch standard, "CORS-preflight
// fetch"). What it may send is said by http.headers.
func (c *call) preflight() error {
	c.w.Header().Set("Allow", c.allow(""))
	return c.empty(http.StatusOK)
}

// allow answers the value of Allow: the methods of the target, without what the configuration switches off, and without the one
// that was refused.
func (c *call) allow(refused string) string {
	methods := []string{http.MethodOptions}
	for method, e := range c.endpoints[c.target] {
		if method != refused && (e.verb != policy.Delete || c.Delete) && (c.ReadOnly == nil || !writes(method)) {
			methods = append(methods, method)
		}
	}
	slices.Sort(methods)
	return strings.Join(methods, ", ")
}

// ping is end-1. The feature header advertises META-6 before anybody relies on it.
func (c *call) ping() error {
	c.w.Header().Set(headerFeatures, "conditional-tags")
	return c.writeJSON(http.StatusOK, "application/json", []byte("{}"))
}

// view reads the ledger, if the state that it reads lets the caller. content allows the fallback of meta.Read, and is only
// for reads by digest. A HEAD never falls back for a caller who may push: it would
// leave out what it says is there (GC-8).
func (c *call) view(content bool, fn func(*meta.View) error) error {
	began := time.Now()
	if c.r.Method != http.MethodGet && c.mayPush() {
		content = false
	}
	read := meta.Read{Content: content, MinIndex: c.min}
	return c.Ledger.View(c.r.Context(), read, func(v *meta.View) error {
		c.Timing(c.r.Context(), "ledger", time.Since(began))
		c.revision(v.Index())
		if v.Stale() && (c.target == upload || c.r.Method != http.MethodGet && c.mayPush()) {
			// Whatever age the operator allows for reads: an upload that was saved since would be judged by
			// what it was, and its PUT cancelled for a wrong digest.
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: pushes need the latest state")
		}
		if v.Stale() && !c.stale {
			c.stale = true
			c.w.Header().Add("Warning", staleWarning)
		}
		err := c.judge(v)
		if err == nil && c.pullsThrough() {
			c.from, err = v.Proxies().Of(c.name)
		}
		if err != nil {
			return err
		}
		return fn(v)
	})
}

// staleWarning says that an answer is of a state without a quorum. The specification has no code but 299 (section "Warnings").
const staleWarning = `299 - "Response is Stale"`

// unproven is the answer to an error that rests on an old state: what that does not know may have been pushed since, and a
// 404 would end a pull that another node, or this one soon, can serve.
func (c *call) unproven(err error) error {
	if !c.stale || meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	header := c.w.Header()
	header["Warning"] = slices.DeleteFunc(header["Warning"], func(text string) bool { return text == staleWarning })
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: this node has no earlier copy of it: %v", err)
}

// propose commits one command as the caller's act, which Apply judges.
func (c *call) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	return c.pusher(meta.ActorOf(c.who)).Propose(ctx, cmd)
}

// lasting answers a context that survives the client's for at most d: for
// what must be put in order after it has gone.
func (c *call) lasting(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(c.r.Context()), d)
}

func (c *call) revision(index uint64) {
	c.set(headerRevision, strconv.FormatUint(index, 10))
}

// set is Header.Set for a name in its canonical form, without an allocation for the first few.
func (c *call) set(name, value string) {
	if c.taken == len(c.values) {
		c.w.Header()[name] = []string{value}
		return
	}
	c.values[c.taken] = value
	c.taken++
	c.w.Header()[name] = c.values[c.taken-1 : c.taken : c.taken]
}

// identify names the content of the answer.
func (c *call) identify(d meta.Digest) {
	quoted := etag(d)
	c.set(headerDigest, quoted[1:len(quoted)-1])
	c.set("Etag", quoted)
}

// location makes a Location: a path only, since a client that sees another
// scheme or host drops its credentials. ns is kept for those who sent it.
func (c *call) location(path string, query url.Values) {
	if ns := c.query.Get("ns"); ns != "" {
		query.Set("ns", ns)
	}
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	c.w.Header().Set("Location", c.LocationBase+path)
}

func (c *call) blobLocation(d meta.Digest) {
	c.location("/v2/"+c.name+"/blobs/"+d.String(), url.Values{})
	c.w.Header().Set(headerDigest, d.String())
}

// empty answers without a body.
func (c *call) empty(status int) error {
	if status != http.StatusNoContent {
		c.w.Header().Set("Content-Length", "0")
	}
	c.sent = true
	c.w.WriteHeader(status)
	return nil
}

// writeJSON answers with a body that is at hand.
func (c *call) writeJSON(status int, mediaType string, body []byte) error {
	c.set("Content-Type", mediaType)
	c.set("Content-Length", strconv.Itoa(len(body)))
	c.sent = true
	c.w.WriteHeader(status)
	if c.r.Method == http.MethodHead {
		return nil
	}
	if _, err := c.w.Write(body); err != nil {
		return clientGone(err)
	}
	return nil
}

// warn adds a Warning header to the response.
func (c *call) warn(text string) {
	c.w.Header().Add("Warning", warning(suggest.ForHost(text, c.r.Host)))
}

// warning makes the value of a Warning header.
func warning(text string) string {
	clean := strings.Map(func(r rune) rune {
		if r < ' ' || r == '"' || r == '\\' || r == 0x7f {
			return ' '
		}
		return r
	}, text)
	return `299 - "` + clean + `"`
}
