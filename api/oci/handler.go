package oci

import (
	"context"
	"errors"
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
	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Header names.
const (
	headerRevision    = "Pontoon-Revision"
	headerMinRevision = "Pontoon-Min-Revision"
	headerFeatures    = "Pontoon-Features"
	headerDigest      = "Docker-Content-Digest"
)

// Handler is the http.Handler for /v2/ and /v1/search. It is safe for concurrent use.
type Handler struct {
	Config
	endpoints    map[target]map[string]endpoint
	pushService  *push.Pusher
	writers      writers
	pulls        pullQueue
	heldPulls    await.Room
	ignored      ignoreList
	buffers      sync.Pool
	largeBuffers largeBufferPool
	// reporting is true once Run has started. Without Run, no pulls are recorded.
	reporting atomic.Bool
}

// endpoint is the handler and required permission for one method of a target.
type endpoint struct {
	// verb is the permission required on the repository. If empty, only a login is required.
	verb   policy.Verb
	handle func(*call) error
}

// call is the state of one request.
type call struct {
	*Handler
	route
	w        http.ResponseWriter
	r        *http.Request
	query    url.Values
	identity policy.Identity
	// required lists the permissions that the endpoint needs.
	required []policy.Access
	// memory starts in the pool for listings, and moves to another pool when the request reads a manifest.
	memory budget.Reservation
	// minRevision is the value of the Pontoon-Min-Revision header.
	minRevision uint64
	// sent is true once the response header is written. stale is true once the request has read a View without a quorum.
	sent, stale bool
	// recent is true while the request reads a View that may lack the latest writes (Config.RecentPulls).
	recent bool
	// urgentPull is true if the pull must be recorded before the response is sent.
	urgentPull bool
	// pullOnly withholds the exemptions of callers who may push.
	pullOnly bool
	// cachedDigest is set if a pull-through cache already had the manifest that was requested by digest.
	cachedDigest bool
	// proxied describes the repository's upstream. A View sets it, and only for reads through a pull-through cache.
	proxied *meta.Proxied
	// openInFlight reads a blob that is still being fetched. It is nil for a stored blob.
	openInFlight func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// headerValues is preallocated storage for a pull's response headers. headersUsed counts the used elements.
	headerValues [7]string
	headersUsed  int
}

// New returns a Handler. It starts nothing; call Run to record pulls.
func New(c Config) (*Handler, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	pushes, err := push.New(c.ForPush())
	if err != nil {
		return nil, err
	}
	h := &Handler{Config: c, pushService: pushes, pulls: pullQueue{nonEmpty: make(chan struct{}, 1)}}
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
		return func(c *call) error { return do(uploader{c, c.pusher(meta.ActorOf(c.identity))}) }
	}
	h.endpoints = map[target]map[string]endpoint{
		targetBase:      read("", (*call).ping),
		targetCatalog:   read(policy.List, (*call).listRepositories),
		targetSearch:    read(policy.List, (*call).searchRepositories),
		targetTags:      read(policy.Pull, (*call).listTags),
		targetHistory:   read(policy.Pull, (*call).listHistory),
		targetReferrers: read(policy.Pull, (*call).listReferrers),
		targetBlob:      with(read(policy.Pull, (*call).getBlob), http.MethodDelete, policy.Delete, (*call).deleteBlob),
		targetManifest: with(with(read(policy.Pull, (*call).getManifest),
			http.MethodPut, policy.Push, (*call).putManifest),
			http.MethodDelete, policy.Delete, (*call).deleteManifest),
		targetUploads: {http.MethodPost: {policy.Push, uploading(uploader.postUpload)}},
		targetUpload: with(with(with(read(policy.Push, uploading(uploader.getUpload)),
			http.MethodPatch, policy.Push, uploading(uploader.patchUpload)),
			http.MethodPut, policy.Push, uploading(uploader.putUpload)),
			http.MethodDelete, policy.Push, uploading(uploader.deleteUpload)),
	}
	return h, nil
}

// ServeHTTP handles one request. It is the only place that writes errors.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, w: w, r: r, query: parseQuery(r.URL), memory: h.Memory.Listings.Reserve()}
	c.setHeader("Docker-Distribution-Api-Version", "registry/2.0")
	for _, text := range h.Warnings {
		w.Header().Add("Warning", warning(text))
	}
	setBodyDeadline(w, r, h.IdleTimeout)
	err := c.maskStaleNotFound(c.serve())
	c.countPull(err)
	switch {
	case err == nil:
	case c.leftBodyUnread(err) && r.ProtoMajor == 1 && r.ContentLength != 0:
		c.rejectAndDrain(err)
	default:
		c.writeError(c.withChallenge(err))
	}
}

// parseQuery parses a query, treating a further "?" as "&". Scripts append "?digest=" to an upload URL even if it has a
// query.
func parseQuery(u *url.URL) url.Values {
	if u.RawQuery == "" {
		return nil
	}
	query, _ := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "?", "&")) // like URL.Query, skip malformed pairs
	return query
}

func (c *call) serve() error {
	defer c.memory.Release()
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
	if err := c.resolveNamespace(); err != nil {
		return err
	}
	if err := c.authorize(e.verb); err != nil {
		return err
	}
	if c.ReadOnly != nil && isWrite(c.r.Method) {
		return c.ReadOnly
	}
	if err := c.checkRateLimit(); err != nil {
		return err
	}
	if v := c.r.Header.Get(headerMinRevision); v != "" {
		if c.minRevision, err = strconv.ParseUint(v, 10, 64); err != nil {
			return invalid(metav1.Noun_NOUN_CURSOR, "%s: got %q, expected a decimal number", headerMinRevision, clip(v))
		}
	}
	return e.handle(c)
}

func isWrite(method string) bool { return method != http.MethodGet && method != http.MethodHead }

// leftBodyUnread reports whether err may have ended the request while the client is still sending a large body.
func (c *call) leftBodyUnread(err error) bool {
	if c.target == targetManifest {
		return errors.Is(err, budget.ErrExhausted)
	}
	return isEarlyRejection(err)
}

// isEarlyRejection reports whether err comes from a quota, a freeze, a rename, a proxy or Config.ReadOnly. These can reject a
// request before its body is read.
func isEarlyRejection(err error) bool {
	noun := meta.NounOf(err)
	renamed := meta.IsRenaming(err) || (noun == metav1.Noun_NOUN_NAME && meta.KindOf(err) == metav1.Kind_KIND_DENIED)
	return push.OverQuota(err) || renamed || noun == metav1.Noun_NOUN_FREEZE || noun == metav1.Noun_NOUN_PROXY
}

func (c *call) wrongMethod() error {
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED,
		"method: got %s, expected one of %s", clip(c.r.Method), c.allowedMethods(c.r.Method))
}

// preflight handles OPTIONS without authentication, because browsers send CORS preflight requests without credentials.
// The CORS headers come from the http.headers setting.
func (c *call) preflight() error {
	c.w.Header().Set("Allow", c.allowedMethods(""))
	return c.writeEmpty(http.StatusOK)
}

// allowedMethods returns the Allow header: the target's methods, except those disabled by the configuration and the
// rejected one.
func (c *call) allowedMethods(rejected string) string {
	methods := []string{http.MethodOptions}
	for method, e := range c.endpoints[c.target] {
		if method != rejected && (e.verb != policy.Delete || c.Delete) && (c.ReadOnly == nil || !isWrite(method)) {
			methods = append(methods, method)
		}
	}
	slices.Sort(methods)
	return strings.Join(methods, ", ")
}

// ping handles GET /v2/ (end-1). The features header lets clients detect conditional tag writes (META-6) before relying
// on them.
func (c *call) ping() error {
	c.w.Header().Set(headerFeatures, "conditional-tags")
	return c.writeJSON(http.StatusOK, "application/json", []byte("{}"))
}

// view authorizes the caller against a View and then calls fn with it. If content is true, the View may be stale when
// there is no quorum (see meta.Read); this is only for reads by digest. A HEAD by a caller with push permission never
// gets a stale View, because the caller would skip uploading content that may since have been deleted (GC-8).
func (c *call) view(content bool, fn func(*meta.View) error) error {
	pushing := c.isPartOfPush()
	wasStale := c.stale
	err := c.viewRecentFirst(meta.Read{Content: content && !pushing, ForWrite: pushing, MinIndex: c.minRevision}, fn)
	if wasStale || !c.stale || c.proxied == nil || meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	// A cache miss can be fetched only with a quorum, and the first view may have given up on a leader that is merely slow.
	ctx, cancel := context.WithTimeout(c.r.Context(), cacheMissQuorumTimeout)
	defer cancel()
	c.setStale(false)
	currentErr := c.viewAs(ctx, meta.Read{ForWrite: true, MinIndex: c.minRevision}, fn)
	if currentErr == nil || meta.KindOf(currentErr) == metav1.Kind_KIND_UNKNOWN {
		return currentErr
	}
	c.setStale(true)
	return err
}

// cacheMissQuorumTimeout is how long a miss in a pull-through cache waits for a quorum.
const cacheMissQuorumTimeout = 3 * time.Second

// setStale records whether the response is based on a stale view, and adds or removes its warning.
func (c *call) setStale(stale bool) {
	header := c.w.Header()
	header["Warning"] = slices.DeleteFunc(header["Warning"], func(text string) bool { return text == staleWarning })
	c.stale = stale
	if stale {
		header.Add("Warning", staleWarning)
	}
}

func (c *call) viewAs(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	started := time.Now()
	return c.Ledger.View(ctx, read, func(v *meta.View) error {
		c.Timing(c.r.Context(), "ledger", time.Since(started))
		c.setRevision(v.Index())
		if v.Stale() && !c.Standby && c.isPartOfPush() {
			// This applies even if stale reads are allowed: an outdated upload state could get a PUT cancelled for a
			// wrong digest.
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: pushes need the latest state")
		}
		if v.Stale() && !c.Standby {
			c.setStale(true)
		}
		c.resolveAlias(v)
		err := c.reauthorize(v)
		if err == nil && c.mayUseProxy() {
			c.proxied, err = v.Proxies().Of(c.name)
		}
		if err != nil {
			return err
		}
		c.announceRename()
		return fn(v)
	})
}

// staleWarning marks a response that was served without a quorum. The specification allows only code 299 (section
// "Warnings").
const staleWarning = `299 - "Response is Stale"`

// maskStaleNotFound turns a not-found error from stale state into 503. The content may have been pushed since, and a 404
// would fail a pull that another node, or a retry, could serve.
func (c *call) maskStaleNotFound(err error) error {
	if !c.stale || meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	c.setStale(false)
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: this node has no earlier copy of it: %v", err)
}

// propose commits a command on behalf of the caller. The state machine authorizes it when it is applied.
func (c *call) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	return c.pusher(meta.ActorOf(c.identity)).Propose(ctx, cmd)
}

// detachedContext returns a context with timeout d that survives the client's disconnect, for cleanup work.
func (c *call) detachedContext(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(c.r.Context()), d)
}

func (c *call) setRevision(index uint64) {
	c.setHeader(headerRevision, strconv.FormatUint(index, 10))
}

// setHeader is Header.Set for a canonical name. The first few calls do not allocate.
func (c *call) setHeader(name, value string) {
	if c.headersUsed == len(c.headerValues) {
		c.w.Header()[name] = []string{value}
		return
	}
	c.headerValues[c.headersUsed] = value
	c.headersUsed++
	c.w.Header()[name] = c.headerValues[c.headersUsed-1 : c.headersUsed : c.headersUsed]
}

// setDigestHeaders sets Docker-Content-Digest and ETag.
func (c *call) setDigestHeaders(d meta.Digest) {
	quoted := etag(d)
	c.setHeader(headerDigest, quoted[1:len(quoted)-1])
	c.setHeader("Etag", quoted)
}

// setLocation sets the Location header, preserving the ns parameter. By default it is only a path, because clients drop
// their credentials when the scheme or host changes.
func (c *call) setLocation(path string, query url.Values) {
	if ns := c.query.Get("ns"); ns != "" {
		query.Set("ns", ns)
	}
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	c.w.Header().Set("Location", c.LocationBase+path)
}

func (c *call) setBlobLocation(d meta.Digest) {
	c.setLocation("/v2/"+c.name+"/blobs/"+d.String(), url.Values{})
	c.w.Header().Set(headerDigest, d.String())
}

// writeEmpty writes a response without a body.
func (c *call) writeEmpty(status int) error {
	if status != http.StatusNoContent {
		c.w.Header().Set("Content-Length", "0")
	}
	c.sent = true
	c.w.WriteHeader(status)
	return nil
}

// writeJSON writes a response whose body is in memory.
func (c *call) writeJSON(status int, mediaType string, body []byte) error {
	c.setHeader("Content-Type", mediaType)
	c.setHeader("Content-Length", strconv.Itoa(len(body)))
	c.sent = true
	c.w.WriteHeader(status)
	if c.r.Method == http.MethodHead {
		return nil
	}
	c.memory.Resize(int64(len(body)))
	if _, err := c.memory.Send(c.w, body); err != nil {
		return clientGone(err)
	}
	return nil
}

// warn adds a Warning header to the response.
func (c *call) warn(text string) {
	c.w.Header().Add("Warning", warning(suggest.ForHost(text, c.r.Host)))
}

// warning formats the value of a Warning header.
func warning(text string) string {
	clean := strings.Map(func(r rune) rune {
		if r < ' ' || r == '"' || r == '\\' || r == 0x7f {
			return ' '
		}
		return r
	}, text)
	return `299 - "` + clean + `"`
}
