package audittrail

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Recorder records every request that changes the registry, for comparison with the audit log (invariant I14). It works in
// the HTTP transport, because faults and cleanup also write without going through the history.
type Recorder struct {
	began time.Time
	sent  atomic.Uint64

	mu       sync.Mutex // guards recorded
	recorded []check.Ask
}

// NewRecorder returns an empty Recorder.
func NewRecorder() *Recorder { return &Recorder{began: time.Now()} }

// add records a request.
func (s *Recorder) add(a check.Ask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recorded = append(s.recorded, a)
}

// All returns a copy of the recorded requests.
func (s *Recorder) All() []check.Ask {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.recorded)
}

// Client returns a client whose requests are recorded.
func (s *Recorder) Client(base string) *harness.Client {
	r := harness.NewClient(base)
	r.HTTP.Transport = RecordingTransport{&http.Transport{DisableCompression: true}, s}
	return r
}

// RecordLock records a call of the lock service. Renewals are not audited.
func (s *Recorder) RecordLock(o check.Operation) {
	switch o.Kind {
	case check.LockAcquire:
		s.add(check.Ask{Action: "lock.acquire", Subject: o.Key, Token: o.Token, Outcome: o.Outcome})
	case check.LockRelease:
		s.add(check.Ask{Action: "lock.release", Subject: o.Key, Outcome: o.Outcome})
	}
}

// RecordingTransport sets the request ID itself, so that a request without a response can also be found in the audit log.
type RecordingTransport struct {
	*http.Transport
	Recorder *Recorder
}

// RoundTrip implements http.RoundTripper.
func (n RecordingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ask, err := describeRequest(r)
	if err != nil {
		return nil, err
	}
	if ask.Action == "" {
		return n.Transport.RoundTrip(r)
	}
	ask.Request, ask.Call = fmt.Sprint("ask-", n.Recorder.sent.Add(1)), time.Since(n.Recorder.began)
	r = r.Clone(r.Context())
	r.Header.Set("X-Request-Id", ask.Request)
	response, err := n.Transport.RoundTrip(r)
	switch ask.Return = time.Since(n.Recorder.began); {
	case err != nil:
		ask.Outcome = check.Unknown
	case ask.Action == "blob.mount" && response.StatusCode == http.StatusAccepted: // the node started an upload instead of mounting
		ask.Outcome = check.Refused
	default:
		ask.Outcome = check.Judge(check.Kind(ask.Action), response.StatusCode, nil)
	}
	n.Recorder.add(ask)
	return response, err
}

var writePathPattern = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs/uploads)/([^/]*)$`)

// adminActions maps the recorded methods of the admin API to their audit actions.
var adminActions = map[string]string{
	"AccessService/ApplyPolicy":          "policy.apply",
	"AccessService/CreateToken":          "secret.issue",
	"AccessService/RotateRobot":          "secret.issue",
	"AccessService/RevokeSecret":         "secret.revoke",
	"ProjectService/SetProjectMember":    "member.set",
	"ProjectService/RemoveProjectMember": "member.remove",
}

// describeRequest returns the change that a request asks for. The action is empty if there is none.
func describeRequest(r *http.Request) (check.Ask, error) {
	if method, ok := strings.CutPrefix(r.URL.Path, "/pontoon.admin.v1."); ok {
		return check.Ask{Action: adminActions[method], Admin: true}, nil
	}
	path := writePathPattern.FindStringSubmatch(r.URL.Path)
	if path == nil {
		return check.Ask{}, nil
	}
	a, reference, query := check.Ask{Repository: path[1]}, path[3], r.URL.Query()
	switch route, byDigest := r.Method+" "+path[2], strings.Contains(reference, ":"); {
	case route == "PUT manifests" && byDigest:
		a.Action, a.Digest, a.Tags = "manifest.push", reference, query["tag"]
	case route == "PUT manifests":
		body, err := r.GetBody()
		if err != nil {
			return a, err
		}
		defer body.Close()
		content, err := io.ReadAll(body)
		a.Action, a.Digest, a.Tags = "manifest.push", harness.DigestOf(content), []string{reference}
		return a, err
	case route == "DELETE manifests" && byDigest:
		a.Action, a.Digest = "manifest.delete", reference
	case route == "DELETE manifests":
		a.Action, a.Tags = "tag.delete", []string{reference}
	case route == "PUT blobs/uploads":
		a.Action, a.Digest = "blob.push", query.Get("digest")
	case route == "POST blobs/uploads" && query.Has("mount"):
		a.Action, a.Digest = "blob.mount", query.Get("mount")
	}
	return a, nil
}
