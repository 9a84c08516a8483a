package blobstest

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// GCSServer holds the settings for a simulated Google Cloud Storage.
type GCSServer struct {
	// Endpoint is a URL with scheme, host and port.
	Endpoint string
	// Bucket is the name of an existing bucket.
	Bucket string
	// KeyFile is a service account key whose token endpoint is on loopback.
	KeyFile string

	identity *gcsIdentity
}

// Put writes an object of any name to Bucket.
func (s GCSServer) Put(ctx context.Context, name string, body []byte) error {
	return s.put(ctx, "/"+s.Bucket+"/"+name, bytes.NewReader(body))
}

func (s GCSServer) put(ctx context.Context, path string, body io.Reader) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.Endpoint+path, body)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+s.identity.newToken())
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("put %s: %s", path, resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}

// GCS is a dialect of Google Cloud Storage, with the identity services that lead to it. It implements the calls that
// Pontoon makes, from the pages below https://cloud.google.com/storage/docs/ that its comments name. It is stricter than
// the service where the documentation is silent: it rejects unknown parameters, x-amz- headers next to a token, and every
// second write to a name within one second.
type GCS struct {
	GCSServer
	// AccessKey and SecretKey are an HMAC key, for S3 clients. Their signatures are not verified, and their write
	// conditions are ignored.
	AccessKey, SecretKey string

	dir string

	mu      sync.Mutex // guards the fields below
	buckets map[string]*gcsBucket
	denied  []string
	// intercept may respond in place of the dialect.
	intercept func(w http.ResponseWriter, r *http.Request, next http.Handler)
	// serial is the last generation or upload ID.
	serial    int64
	throttled int
}

// StartGCS runs the dialect on loopback until the test ends. It has the empty buckets Bucket and those named in more.
func StartGCS(t testing.TB, more ...string) *GCS {
	t.Helper()
	server := httptest.NewUnstartedServer(nil)
	g := newGCS(t, server, more)
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.mu.Lock()
		intercept := g.intercept
		g.mu.Unlock()
		if intercept == nil {
			g.serve(w, r)
			return
		}
		intercept(w, r, http.HandlerFunc(g.serve))
	})
	serveUntilCleanup(t, server)
	return g
}

// newGCS returns the dialect for the address of server.
func newGCS(t testing.TB, server *httptest.Server, more []string) *GCS {
	t.Helper()
	endpoint := "http://" + server.Listener.Addr().String()
	identity := newGCSIdentity(t, endpoint)
	g := &GCS{
		GCSServer: GCSServer{Endpoint: endpoint, Bucket: "pontoon", KeyFile: identity.keyFile, identity: identity},
		AccessKey: "GOOG1EPONTOON",
		SecretKey: "pontoon-secret",
		dir:       t.TempDir(),
		buckets:   map[string]*gcsBucket{},
		serial:    time.Now().UnixMicro(),
	}
	for _, name := range append(more, g.Bucket) {
		g.buckets[name] = &gcsBucket{name: name, settings: "{}", objects: map[string]*gcsObject{}, uploads: map[string]*gcsUpload{}}
	}
	return g
}

func serveUntilCleanup(t testing.TB, server *httptest.Server) {
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // tests abort requests deliberately
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
}

// Deny replaces the list of IAM permissions that callers lack.
func (g *GCS) Deny(permissions ...string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.denied = permissions
}

// Intercept passes all requests through fn, or ends that if fn is nil.
func (g *GCS) Intercept(fn func(w http.ResponseWriter, r *http.Request, next http.Handler)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.intercept = fn
}

// Configure sets the JSON resource of Bucket (json_api/v1/buckets). The settings are reported but have no effect.
func (g *GCS) Configure(settings string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.buckets[g.Bucket].settings = settings
}

// Names returns the sorted names of the objects in Bucket.
func (g *GCS) Names() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(maps.Keys(g.buckets[g.Bucket].objects))
}

// Throttled returns how many writes were rejected because they followed another too closely.
func (g *GCS) Throttled() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.throttled
}

// Damage changes the content of an object in Bucket, but not its checksums.
func (g *GCS) Damage(t testing.TB, name string) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	file := g.buckets[g.Bucket].objects[name].file
	content, err := os.ReadFile(file) //nolint:gosec // the dialect's own file
	if err == nil {
		content[len(content)/2] ^= 1
		err = os.WriteFile(file, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// gcsError is an error response. code is its name in the XML API (xml-api/reference-status), and reason in the JSON API
// (json_api/v1/status-codes).
type gcsError struct {
	status                int
	code, reason, message string
}

func gcsInvalid(format string, args ...any) *gcsError {
	return &gcsError{http.StatusBadRequest, "InvalidArgument", "invalid", fmt.Sprintf(format, args...)}
}

func gcsInternal(err error) *gcsError {
	return &gcsError{http.StatusInternalServerError, "InternalError", "backendError", err.Error()}
}

// gcsCall is one request to the storage APIs.
type gcsCall struct {
	w      http.ResponseWriter
	r      *http.Request
	bucket *gcsBucket
	object string
	// vendor is the prefix of extension headers: X-Amz- in a request that is signed like Amazon's, otherwise X-Goog-.
	vendor string
}

// gcsMethod is one method of an API.
type gcsMethod struct {
	// permission is the one in access-control/iam-xml or access-control/iam-json.
	permission string
	// parameters lists the query parameters, separated by spaces.
	parameters string
	serve      func(*gcsCall) *gcsError
}

func (g *GCS) serve(w http.ResponseWriter, r *http.Request) {
	isJSON := strings.Contains(r.URL.Path, "/storage/v1/b/")
	var e *gcsError
	switch {
	case strings.HasSuffix(r.URL.Path, ":signBlob"):
		isJSON = true
		e = g.authorize("iam.serviceAccounts.signBlob")
		if e == nil {
			g.identity.ServeHTTP(w, r)
		}
	case g.identity.handles(r):
		g.identity.ServeHTTP(w, r)
	case isJSON:
		e = g.serveStorage(w, r, g.routeJSON)
	default:
		e = g.serveStorage(w, r, g.routeXML)
	}
	if e == nil {
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // the client could otherwise miss the response
	if isJSON {
		writeGCSJSON(w, e.status, map[string]any{"error": map[string]any{
			"code":    e.status,
			"message": e.message,
			"errors":  []map[string]string{{"domain": "global", "reason": e.reason, "message": e.message}},
		}})
		return
	}
	var message strings.Builder
	_ = xml.EscapeText(&message, []byte(e.message)) // a Builder never fails
	writeError(w, e.status, e.code, message.String())
}

func (g *GCS) serveStorage(
	w http.ResponseWriter, r *http.Request, route func(*http.Request) (bucket, object string, m gcsMethod),
) *gcsError {
	bucket, object, method := route(r)
	call := &gcsCall{w: w, r: r, object: object, vendor: "X-Goog-"}
	if e := g.authenticate(call); e != nil {
		return e
	}
	if r.Method == http.MethodPost && r.ContentLength == 0 && r.Header.Get("Content-Length") == "" { // xml-api/post-object-multipart
		return &gcsError{http.StatusLengthRequired, "MissingContentLength", "lengthRequired", "The request needs a Content-Length header."}
	}
	if method.serve == nil {
		return &gcsError{http.StatusBadRequest, "NotImplemented", "invalid", "The dialect does not implement this request."}
	}
	for name := range r.URL.Query() {
		if call.vendor == "X-Goog-" && !strings.HasPrefix(name, "X-Goog-") && !slices.Contains(strings.Fields(method.parameters), name) {
			return gcsInvalid("Unknown parameter %s.", name)
		}
	}
	g.mu.Lock()
	call.bucket = g.buckets[bucket]
	g.mu.Unlock()
	if call.bucket == nil {
		return &gcsError{http.StatusNotFound, "NoSuchBucket", "notFound", "The specified bucket does not exist."}
	}
	if e := g.authorize(method.permission); e != nil {
		return e
	}
	return method.serve(call)
}

// authenticate accepts a token, a signed URL or the HMAC key. Only the last allows x-amz- headers (migrating).
func (g *GCS) authenticate(c *gcsCall) *gcsError {
	switch r := c.r; {
	case strings.Contains(r.Header.Get("Authorization"), "Credential="+g.AccessKey+"/") ||
		strings.HasPrefix(r.URL.Query().Get("X-Amz-Credential"), g.AccessKey+"/"):
		c.vendor = "X-Amz-"
		if firstChecksumHeader(r) != "" { // as in the dialect sums-break-signatures
			return &gcsError{http.StatusForbidden, "SignatureDoesNotMatch", "forbidden", "Invalid argument."}
		}
		return nil
	case r.URL.Query().Has("X-Goog-Signature"):
		return g.identity.verifyURL(r)
	case !g.identity.accepts(r):
		return &gcsError{http.StatusUnauthorized, "AuthenticationRequired", "authError", "Invalid Credentials"}
	}
	for name := range c.r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			return gcsInvalid("The header %s needs an HMAC signature.", name)
		}
	}
	return nil
}

func (g *GCS) authorize(permission string) *gcsError {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.authorizeLocked(permission)
}

func (g *GCS) authorizeLocked(permission string) *gcsError {
	if !slices.Contains(g.denied, permission) {
		return nil
	}
	message := fmt.Sprintf("%s does not have %s access to the resource.", GCSAccount, permission)
	return &gcsError{http.StatusForbidden, "AccessDenied", "forbidden", message}
}

func writeGCSJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}
