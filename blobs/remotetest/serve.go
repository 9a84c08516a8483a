package remotetest

import (
	"bytes"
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

var route = regexp.MustCompile(`^/v2/(.+?)/(manifests|blobs/uploads|blobs|tags|referrers)/([^/]*)$`)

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
	if req.Method == http.MethodGet && (strings.Contains(req.URL.Path, "/blobs/") || strings.Contains(req.URL.Path, "/manifests/")) {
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
	return r.options.User == "" || user == r.options.User && password == r.options.Password
}

func (r *Registry) challenge(req *http.Request) http.HandlerFunc {
	if req.URL.Path == "/token" || !r.options.Tokens && r.hasValidPassword(req) {
		return nil
	}
	challenge := `Basic realm="remotetest"`
	if r.options.Tokens {
		scheme := "http"
		if req.TLS != nil || req.URL.Scheme == "https" {
			scheme = "https"
		}
		challenge = fmt.Sprintf(`Bearer realm="%s://%s/token",service="remotetest"`, scheme, req.Host)
		scopes, valid := r.tokens[strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer ")]
		if valid && allows(scopes, req) {
			return nil
		} else if valid {
			challenge += `,error="insufficient_scope"`
		}
	}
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
	switch req.URL.Path {
	case "/token":
		return r.login(req)
	case "/v2/":
		return reply(http.StatusOK, "application/json", []byte("{}"))
	case "/v2/_catalog":
		return r.page(h, req, "repositories", slices.Sorted(maps.Keys(r.repositories)))
	}
	parts := route.FindStringSubmatch(req.URL.Path)
	if parts == nil || parts[2] == "referrers" && r.options.NoReferrers {
		return http.NotFound
	}
	name, ref := parts[1], parts[3]
	switch parts[2] {
	case "tags":
		if r.repositories[name] == nil {
			return errorHandler(http.StatusNotFound, "NAME_UNKNOWN")
		}
		return r.page(h, req, "tags", slices.Sorted(maps.Keys(r.find(name).tags)))
	case "referrers":
		return reply(http.StatusOK, v1.MediaTypeImageIndex, encodeIndex(r.find(name).referrers(digest.Digest(ref))))
	case "blobs/uploads":
		return r.upload(h, req, name, ref, body)
	case "manifests":
		if req.Method == http.MethodPut {
			return r.putManifest(h, req, name, ref, body)
		}
		return r.manifest(h, req, name, ref)
	}
	blob, ok := r.find(name).blobs[digest.Digest(ref)]
	if !ok {
		return errorHandler(http.StatusNotFound, "BLOB_UNKNOWN")
	}
	h.Set("Docker-Content-Digest", ref)
	h.Set("Content-Type", "application/octet-stream")
	return func(w http.ResponseWriter, req *http.Request) {
		http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(blob))
	}
}

func (r *Registry) login(req *http.Request) http.HandlerFunc {
	if r.logins++; !r.hasValidPassword(req) {
		return errorHandler(http.StatusUnauthorized, "UNAUTHORIZED")
	}
	token := fmt.Sprintf("token-%d", r.logins)
	r.tokens[token] = req.URL.Query()["scope"]
	return reply(http.StatusOK, "application/json", encode(map[string]any{"token": token, "expires_in": 300}))
}

func (r *Registry) page(h http.Header, req *http.Request, field string, names []string) http.HandlerFunc {
	names = slices.DeleteFunc(names, func(name string) bool { return name <= req.URL.Query().Get("last") })
	n, err := strconv.Atoi(req.URL.Query().Get("n"))
	if err != nil {
		n = len(names)
	}
	if r.options.PageSize > 0 {
		n = min(n, r.options.PageSize)
	}
	if n > 0 && n < len(names) {
		names = names[:n]
		h.Set("Link", fmt.Sprintf(`<%s?last=%s&n=%d>; rel="next"`, req.URL.Path, url.QueryEscape(names[n-1]), n))
	}
	return reply(http.StatusOK, "application/json", encode(map[string]any{field: names}))
}

func (r *Registry) manifest(h http.Header, req *http.Request, name, ref string) http.HandlerFunc {
	p := r.find(name)
	d, tagged := p.tags[ref]
	if !tagged {
		d = digest.Digest(ref)
	}
	m, ok := p.manifests[d]
	switch {
	case !ok:
		return errorHandler(http.StatusNotFound, "MANIFEST_UNKNOWN")
	case req.Method == http.MethodDelete && tagged && r.options.NoTagDelete:
		return errorHandler(http.StatusBadRequest, "DIGEST_INVALID") // as Distribution 2 does
	case req.Method == http.MethodDelete:
		p.remove(ref)
		return reply(http.StatusAccepted, "", nil)
	}
	if limit := r.options.PullLimit; limit > 0 {
		if req.Method == http.MethodGet {
			r.pulls++
		}
		h.Set("Ratelimit-Limit", fmt.Sprintf("%d;w=21600", limit))
		h.Set("Ratelimit-Remaining", fmt.Sprintf("%d;w=21600", max(limit-r.pulls, 0)))
		if req.Method == http.MethodGet && r.pulls > limit {
			return errorHandler(http.StatusTooManyRequests, "TOOMANYREQUESTS")
		}
	}
	h.Set("Docker-Content-Digest", d.String())
	return reply(http.StatusOK, m.MediaType, m.Body)
}

func matchesDigest(ref string, body []byte) bool {
	d := digest.Digest(ref)
	return d.Validate() == nil && d.Algorithm().FromBytes(body) == d
}

func (r *Registry) putManifest(h http.Header, req *http.Request, name, ref string, body []byte) http.HandlerFunc {
	d, tag := digest.FromBytes(body), ref
	if strings.Contains(ref, ":") {
		if d, tag = digest.Digest(ref), ""; !matchesDigest(ref, body) {
			return errorHandler(http.StatusBadRequest, "DIGEST_INVALID")
		}
	}
	var m struct {
		Config, Subject   v1.Descriptor
		Layers, Manifests []v1.Descriptor
	}
	if json.Unmarshal(body, &m) != nil {
		return errorHandler(http.StatusBadRequest, "MANIFEST_INVALID")
	}
	for _, needed := range slices.Concat(m.Layers, m.Manifests, []v1.Descriptor{m.Config}) {
		if needed.Digest != "" && len(needed.URLs) == 0 && !r.find(name).has(needed.Digest) {
			return errorHandler(http.StatusBadRequest, "MANIFEST_BLOB_UNKNOWN")
		}
	}
	r.findOrCreate(name).put(tag, req.Header.Get("Content-Type"), d, body)
	if h.Set("Docker-Content-Digest", d.String()); m.Subject.Digest != "" && !r.options.NoReferrers {
		h.Set("Oci-Subject", m.Subject.Digest.String())
	}
	return reply(http.StatusCreated, "", nil)
}

func (r *Registry) upload(h http.Header, req *http.Request, name, id string, body []byte) http.HandlerFunc {
	query := req.URL.Query()
	if req.Method == http.MethodPost {
		d := digest.Digest(query.Get("mount"))
		if blob, ok := r.find(query.Get("from")).blobs[d]; ok && !r.options.NoMount {
			r.findOrCreate(name).blobs[d] = blob
			return reply(http.StatusCreated, "", nil)
		}
		r.serial++
		id = strconv.Itoa(r.serial)
		r.uploads[id] = nil
	}
	before, ok := r.uploads[id]
	if !ok {
		return errorHandler(http.StatusNotFound, "BLOB_UPLOAD_UNKNOWN")
	}
	delete(r.uploads, id)
	body = append(before, body...)
	switch {
	case req.Method == http.MethodDelete:
		return reply(http.StatusNoContent, "", nil)
	case !query.Has("digest"):
		r.uploads[id] = body
		h.Set("Location", "/v2/"+name+"/blobs/uploads/"+id+"?_state=a")
		return reply(http.StatusAccepted, "", nil)
	case !matchesDigest(query.Get("digest"), body):
		return errorHandler(http.StatusBadRequest, "DIGEST_INVALID")
	}
	r.findOrCreate(name).blobs[digest.Digest(query.Get("digest"))] = body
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
