package chaos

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
)

// asks are all requests for a change (I14). They are noted on the wire, because faults and the janitor write past the history.
type asks struct {
	began time.Time
	sent  atomic.Uint64

	mu    sync.Mutex // guards noted
	noted []check.Ask
}

func newAsks() *asks { return &asks{began: time.Now()} }

func (s *asks) add(a check.Ask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noted = append(s.noted, a)
}

func (s *asks) all() []check.Ask {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.noted)
}

// lock notes a call of the lock service. A renewal is no change.
func (s *asks) lock(o check.Operation) {
	switch o.Kind {
	case check.LockAcquire:
		s.add(check.Ask{Action: "lock.acquire", Subject: o.Key, Token: o.Token, Outcome: o.Outcome})
	case check.LockRelease:
		s.add(check.Ask{Action: "lock.release", Subject: o.Key, Outcome: o.Outcome})
	}
}

// at is a client whose requests are noted.
func (s *asks) at(base string) *registry {
	r := at(base)
	r.client.Transport = noting{&http.Transport{DisableCompression: true}, s}
	return r
}

// noting chooses the id of each request for a change, so that one without an answer is known by it too.
type noting struct {
	*http.Transport
	asks *asks
}

func (n noting) RoundTrip(r *http.Request) (*http.Response, error) {
	ask, err := askOf(r)
	if err != nil {
		return nil, err
	}
	if ask.Action == "" {
		return n.Transport.RoundTrip(r)
	}
	ask.Request, ask.Call = fmt.Sprint("ask-", n.asks.sent.Add(1)), time.Since(n.asks.began)
	r = r.Clone(r.Context())
	r.Header.Set("X-Request-Id", ask.Request)
	response, err := n.Transport.RoundTrip(r)
	switch ask.Return = time.Since(n.asks.began); {
	case err != nil:
		ask.Outcome = check.Unknown
	case ask.Action == "blob.mount" && response.StatusCode == http.StatusAccepted: // an upload in its place
		ask.Outcome = check.Refused
	default:
		ask.Outcome = check.Judge(check.Kind(ask.Action), response.StatusCode, nil)
	}
	n.asks.add(ask)
	return response, err
}

var changing = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs/uploads)/([^/]*)$`)

// askOf has no action where the request asks for no change.
func askOf(r *http.Request) (check.Ask, error) {
	path := changing.FindStringSubmatch(r.URL.Path)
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
		a.Action, a.Digest, a.Tags = "manifest.push", digestOf(content), []string{reference}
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
