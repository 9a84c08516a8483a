package site

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
)

// Event is a request of a webhook in the CloudEvents format.
type Event struct {
	// Hook is the path of the webhook's URL, without the first slash.
	Hook string `json:"-"`
	ID   string
	Data struct{ Action, Repository, Tag, Digest string }
}

// Receiver records the events of webhooks. It is safe for concurrent use.
type Receiver struct {
	// URL is the base of the URLs of webhooks.
	URL string

	mu       sync.Mutex // guards the fields below
	accepted []Event
	rejects  func(Event) bool
}

// Reject makes the receiver respond with 400 to the selected events. Calls of selects do not overlap. nil selects no event.
func (r *Receiver) Reject(selects func(Event) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejects = selects
}

// Take returns the selected events that the receiver has accepted, and removes them.
func (r *Receiver) Take(selects func(Event) bool) (taken []Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var kept []Event
	for _, e := range r.accepted {
		if selects(e) {
			taken = append(taken, e)
		} else {
			kept = append(kept, e)
		}
	}
	r.accepted = kept
	return taken
}

func (r *Receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	e := Event{Hook: strings.TrimPrefix(req.URL.Path, "/")}
	if err := json.NewDecoder(req.Body).Decode(&e); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rejects != nil && r.rejects(e) {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	r.accepted = append(r.accepted, e)
}
