package remotetest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

var (
	route       = regexp.MustCompile(`^/v2/(.+?)/(manifests|blobs/uploads|blobs|tags|referrers)/([^/]*)$`)
	contentPath = regexp.MustCompile(`/(manifests|blobs|downloads)/`)
)

// The kinds of request. The first five are the second group of route.
const (
	kindManifest  = "manifests"
	kindUpload    = "blobs/uploads"
	kindBlob      = "blobs"
	kindTags      = "tags"
	kindReferrers = "referrers"
	kindPing      = "ping"
	kindCatalog   = "catalog"
)

// call is a parsed request. Its methods require the registry's lock. They set response headers in header and return the
// handler that writes the response.
type call struct {
	*Registry
	req    *http.Request
	header http.Header
	body   []byte
	// kind is empty for a path that is not part of the distribution API.
	kind string
	// name is the repository, and ref is a tag, a digest or an upload ID.
	name, ref string
}

func (r *Registry) parse(req *http.Request) *call {
	c := &call{Registry: r, req: req}
	switch parts := route.FindStringSubmatch(req.URL.Path); {
	case req.URL.Path == "/v2/":
		c.kind = kindPing
	case req.URL.Path == "/v2/_catalog":
		c.kind = kindCatalog
	case parts != nil:
		c.name, c.kind, c.ref = parts[1], parts[2], parts[3]
	}
	return c
}

func (c *call) is(method, kind string) bool { return c.req.Method == method && c.kind == kind }

func (c *call) isRead() bool {
	return c.req.Method == http.MethodGet || c.req.Method == http.MethodHead
}

// byTag reports whether the request names a manifest by its tag.
func (c *call) byTag() bool { return c.kind == kindManifest && !strings.Contains(c.ref, ":") }

// origin returns the scheme and host of the request.
func (c *call) origin() string {
	if c.req.TLS != nil || c.req.URL.Scheme == "https" {
		return "https://" + c.req.Host
	}
	return "http://" + c.req.Host
}

// ServeHTTP serves the distribution API under /v2/ and tokens at /token.
func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	fault, handler := r.admit(req)
	var next http.Handler = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
		if handler == nil {
			handler = r.dispatch(w.Header(), req, body)
		}
		handler(w, req) // without the lock, because the client may be slow
	})
	if req.Method == http.MethodGet && contentPath.MatchString(req.URL.Path) {
		w = &countingWriter{ResponseWriter: w, registry: r}
	}
	if fault != nil {
		fault(w, req, next)
	} else {
		next.ServeHTTP(w, req)
	}
}

// admit records a request, and returns its fault and authentication challenge, if any. Faults without a pathPart also
// apply to unauthenticated requests.
func (r *Registry) admit(req *http.Request) (Fault, http.HandlerFunc) {
	defer r.lock()()
	challenge := r.challenge(req)
	if challenge == nil {
		r.requests = append(r.requests, req.Method+" "+req.URL.Path)
	}
	for _, p := range r.faults {
		if p.left != 0 && matchesRequest(p.method, p.pathPart, req.Method, req.URL.Path) && (challenge == nil || p.pathPart == "") {
			p.left--
			return p.fault, challenge
		}
	}
	return nil, challenge
}

func (r *Registry) hasValidPassword(req *http.Request) bool {
	user, password, _ := req.BasicAuth()
	return r.options.User == "" || (user == r.options.User && password == r.options.Password)
}

func (r *Registry) challenge(req *http.Request) http.HandlerFunc {
	if r.options.Profile != nil {
		return r.parse(req).authorize()
	}
	if req.URL.Path == "/token" || (!r.options.Tokens && r.hasValidPassword(req)) {
		return nil
	}
	challenge := `Basic realm="remotetest"`
	if r.options.Tokens {
		challenge = fmt.Sprintf(`Bearer realm="%s/token",service="remotetest"`, r.parse(req).origin())
		scopes, valid := r.tokens[strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer ")]
		if valid && allows(scopes, req) {
			return nil
		} else if valid {
			challenge += `,error="insufficient_scope"`
		}
	}
	return unauthorized(challenge)
}

func unauthorized(challenge string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Www-Authenticate", challenge)
		errorHandler(http.StatusUnauthorized, "UNAUTHORIZED")(w, req)
	}
}

func allows(scopes []string, req *http.Request) bool {
	parts, action := route.FindStringSubmatch(req.URL.Path), "push"
	if req.Method == http.MethodGet || req.Method == http.MethodHead {
		action = "pull"
	}
	return parts == nil || slices.ContainsFunc(scopes, func(s string) bool {
		actions, ok := strings.CutPrefix(s, "repository:"+parts[1]+":")
		return ok && strings.Contains(actions, action)
	})
}

func errorHandler(status int, code string) http.HandlerFunc {
	return errorHandlerWithMessage(status, code, strings.ToLower(strings.ReplaceAll(code, "_", " ")))
}

func errorHandlerWithMessage(status int, code, message string) http.HandlerFunc {
	return reply(status, "application/json", encode(map[string]any{"errors": []any{map[string]string{"code": code, "message": message}}}))
}

func reply(status int, mediaType string, body []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if mediaType != "" {
			w.Header().Set("Content-Type", mediaType)
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		w.WriteHeader(status)
		w.Write(body)
	}
}

func (r *Registry) dispatch(h http.Header, req *http.Request, body []byte) http.HandlerFunc {
	defer r.lock()()
	c := r.parse(req)
	c.header, c.body = h, body
	switch {
	case r.options.Profile != nil:
		return c.serveProfile()
	case req.URL.Path == "/token":
		return r.login(req)
	}
	return c.serve()
}

// serve handles a request as Distribution does.
func (c *call) serve() http.HandlerFunc {
	switch c.kind {
	case kindPing:
		return reply(http.StatusOK, "application/json", []byte("{}"))
	case kindCatalog:
		return c.page("repositories", slices.Sorted(maps.Keys(c.repositories)))
	case kindTags:
		if c.repositories[c.name] == nil {
			return errorHandler(http.StatusNotFound, "NAME_UNKNOWN")
		}
		return c.page("tags", slices.Sorted(maps.Keys(c.find(c.name).tags)))
	case kindReferrers:
		if !c.options.NoReferrers {
			return reply(http.StatusOK, v1.MediaTypeImageIndex, encodeIndex(c.find(c.name).referrers(digest.Digest(c.ref))))
		}
	case kindUpload:
		return c.serveUpload()
	case kindManifest:
		if c.req.Method == http.MethodPut {
			return c.putManifest()
		}
		return c.serveManifest()
	case kindBlob:
		return c.serveBlob()
	}
	return http.NotFound
}

func (c *call) serveBlob() http.HandlerFunc {
	blob, ok := c.find(c.name).blobs[digest.Digest(c.ref)]
	if !ok {
		return errorHandler(http.StatusNotFound, "BLOB_UNKNOWN")
	}
	c.header.Set("Docker-Content-Digest", c.ref)
	c.header.Set("Content-Type", "application/octet-stream")
	return func(w http.ResponseWriter, req *http.Request) {
		http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(blob))
	}
}

func (r *Registry) login(req *http.Request) http.HandlerFunc {
	r.logins++
	if !r.hasValidPassword(req) {
		return errorHandler(http.StatusUnauthorized, "UNAUTHORIZED")
	}
	token := fmt.Sprintf("token-%d", r.logins)
	r.tokens[token] = req.URL.Query()["scope"]
	return reply(http.StatusOK, "application/json", encode(map[string]any{"token": token, "expires_in": 300}))
}

func (c *call) page(field string, names []string) http.HandlerFunc {
	names = slices.DeleteFunc(names, func(name string) bool { return name <= c.req.URL.Query().Get("last") })
	n, err := strconv.Atoi(c.req.URL.Query().Get("n"))
	if err != nil {
		n = len(names)
	}
	if c.options.PageSize > 0 {
		n = min(n, c.options.PageSize)
	}
	if n > 0 && n < len(names) {
		names = names[:n]
		c.header.Set("Link", fmt.Sprintf(`<%s?last=%s&n=%d>; rel="next"`, c.req.URL.Path, url.QueryEscape(names[n-1]), n))
	}
	return reply(http.StatusOK, "application/json", encode(map[string]any{field: names}))
}

// manifest returns the manifest that the request names.
func (c *call) manifest() (m Image, ok bool) {
	p := c.find(c.name)
	m, ok = p.manifests[cmp.Or(p.tags[c.ref], digest.Digest(c.ref))]
	return m, ok
}

func (c *call) serveManifest() http.HandlerFunc {
	m, ok := c.manifest()
	switch {
	case !ok:
		return errorHandler(http.StatusNotFound, "MANIFEST_UNKNOWN")
	case c.req.Method == http.MethodDelete && c.byTag() && c.options.NoTagDelete:
		return errorHandler(http.StatusBadRequest, "DIGEST_INVALID") // as Distribution 2 does
	case c.req.Method == http.MethodDelete:
		c.find(c.name).remove(c.ref)
		return reply(http.StatusAccepted, "", nil)
	}
	if limit := c.options.PullLimit; limit > 0 {
		if c.req.Method == http.MethodGet {
			c.pulls++
		}
		c.header.Set("Ratelimit-Limit", fmt.Sprintf("%d;w=21600", limit))
		c.header.Set("Ratelimit-Remaining", fmt.Sprintf("%d;w=21600", max(limit-c.pulls, 0)))
		if c.req.Method == http.MethodGet && c.pulls > limit {
			return errorHandler(http.StatusTooManyRequests, "TOOMANYREQUESTS")
		}
	}
	return c.sendManifest(m)
}

func (c *call) sendManifest(m Image) http.HandlerFunc {
	c.header.Set("Docker-Content-Digest", m.Digest.String())
	return reply(http.StatusOK, m.MediaType, m.Body)
}

func matchesDigest(ref string, body []byte) bool {
	d := digest.Digest(ref)
	return d.Validate() == nil && d.Algorithm().FromBytes(body) == d
}

func (c *call) putManifest() http.HandlerFunc {
	d, tag := digest.FromBytes(c.body), c.ref
	if strings.Contains(c.ref, ":") {
		d, tag = digest.Digest(c.ref), ""
		if !matchesDigest(c.ref, c.body) {
			return errorHandler(http.StatusBadRequest, "DIGEST_INVALID")
		}
	}
	var m struct {
		Config, Subject   v1.Descriptor
		Layers, Manifests []v1.Descriptor
	}
	if json.Unmarshal(c.body, &m) != nil {
		return errorHandler(http.StatusBadRequest, "MANIFEST_INVALID")
	}
	for _, needed := range slices.Concat(m.Layers, m.Manifests, []v1.Descriptor{m.Config}) {
		if needed.Digest != "" && len(needed.URLs) == 0 && !c.find(c.name).has(needed.Digest) {
			return errorHandler(http.StatusBadRequest, "MANIFEST_BLOB_UNKNOWN")
		}
	}
	c.findOrCreate(c.name).put(tag, c.req.Header.Get("Content-Type"), d, c.body)
	c.header.Set("Docker-Content-Digest", d.String())
	if m.Subject.Digest != "" && !c.options.NoReferrers {
		c.header.Set("Oci-Subject", m.Subject.Digest.String())
	}
	return reply(http.StatusCreated, "", nil)
}

// countingWriter counts the bytes of a successful response before sending them.
type countingWriter struct {
	http.ResponseWriter
	registry *Registry
	failed   bool
}

func (c *countingWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

func (c *countingWriter) WriteHeader(status int) {
	c.failed = status >= http.StatusMultipleChoices
	c.ResponseWriter.WriteHeader(status)
}

func (c *countingWriter) Write(p []byte) (int, error) {
	if !c.failed {
		c.registry.sent.Add(int64(len(p)))
	}
	return c.ResponseWriter.Write(p)
}
