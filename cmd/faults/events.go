//go:build faults

package faults

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// event is one line of the response to GET /events.
type event struct {
	Action     string `json:"action"`
	Request    string `json:"request,omitempty"`
	Repository string `json:"repository,omitempty"`
	Tag        string `json:"tag,omitempty"`
	Digest     string `json:"digest,omitempty"` // the new digest, or else the removed one
	Subject    string `json:"subject,omitempty"`
}

// events responds with all stored events from one consistent view, oldest first, as JSON lines. A final empty line marks
// the response as complete.
func (f *Faults) events(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	ledger := f.ledger
	f.mu.Unlock()
	if ledger == nil {
		http.Error(w, "the node has not opened its ledger yet", http.StatusServiceUnavailable)
		return
	}
	out := json.NewEncoder(w)
	err := ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error {
		for after, more := (meta.EventCursor{}), true; more; {
			rows, further, err := v.Events(after, 1000)
			if err != nil {
				return err
			}
			for _, e := range rows {
				if err := out.Encode(eventOf(e.Event)); err != nil {
					return err
				}
				after = e.EventCursor
			}
			more = further
		}
		return nil
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write([]byte("\n"))
}

func eventOf(e *metav1.Event) event {
	digest := cmp.Or(meta.Digest(e.GetAfter()), meta.Digest(e.GetBefore()))
	return event{Action: e.GetAction().String(), Request: e.GetRequestId(), Repository: e.GetRepository(), Tag: e.GetTag(),
		Digest: digest.String(), Subject: e.GetSubject()}
}
