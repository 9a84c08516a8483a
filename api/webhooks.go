package api

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Pulls is notified of each successful GET or HEAD of a manifest or blob, if WantsPulls returns true. Neither method may
// block.
type Pulls interface {
	WantsPulls() bool
	// Pulled receives the audit action and the event of a pull. It may retain e.
	Pulled(action string, e *metav1.Event)
}

func (s *Server) notifyPull(r *http.Request, res *response) {
	state, status := res.state, res.code()
	switch {
	case s.cfg.Pulls == nil || !s.cfg.Pulls.WantsPulls(),
		r.Method != http.MethodGet && r.Method != http.MethodHead,
		state.route.handler != metrics.HandlerManifest && state.route.handler != metrics.HandlerBlob,
		status != http.StatusOK && status != http.StatusPartialContent && status != http.StatusTemporaryRedirect:
		return
	}
	if sender := state.caller.Load(); sender != nil && sender.method == policy.MethodScan { // a vulnerability scan does not count as a pull
		return
	}
	d, err := meta.ParseDigest(cmp.Or(res.Header().Get("Docker-Content-Digest"), state.route.reference))
	if err != nil {
		return
	}
	e := &metav1.Event{ // strings are cloned so that a queued event does not retain a large request
		WallTime:      time.Now().UnixNano(),
		Actor:         state.userName(),
		ClientAddress: r.RemoteAddr,
		RequestId:     state.id,
		Repository:    strings.Clone(state.route.repository(res.Header())),
		After:         d.Bytes(),
		Host:          strings.Clone(meta.ClientText(r.Host)),
		UserAgent:     strings.Clone(meta.ClientText(redact.Text(r.UserAgent()))),
	}
	if state.route.byTag() {
		e.Tag = strings.Clone(state.route.reference)
	}
	if state.route.handler == metrics.HandlerManifest {
		e.MediaType = res.Header().Get("Content-Type")
		e.Size, _ = strconv.ParseInt(res.Header().Get("Content-Length"), 10, 64)
	}
	s.cfg.Pulls.Pulled(state.route.auditAction(r.Method), e)
}
