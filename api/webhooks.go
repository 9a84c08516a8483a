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

// Pulls hears of each GET and HEAD of a manifest or blob that was served. Neither method may block.
type Pulls interface {
	WantsPulls() bool
	// Pulled gets the audit trail's name of the action, and may keep e.
	Pulled(action string, e *metav1.Event)
}

func (s *Server) tellPull(r *http.Request, res *response) {
	x, status := res.x, res.code()
	switch {
	case s.cfg.Pulls == nil || !s.cfg.Pulls.WantsPulls(),
		r.Method != http.MethodGet && r.Method != http.MethodHead,
		x.route.handler != metrics.HandlerManifest && x.route.handler != metrics.HandlerBlob,
		status != http.StatusOK && status != http.StatusPartialContent && status != http.StatusTemporaryRedirect:
		return
	}
	if who := x.caller.Load(); who != nil && who.method == policy.MethodScan { // a scan is no use of the image
		return
	}
	d, err := meta.ParseDigest(cmp.Or(res.Header().Get("Docker-Content-Digest"), x.route.reference))
	if err != nil {
		return
	}
	e := &metav1.Event{ // with copies, so that a queue does not hold on to long requests
		WallTime: time.Now().UnixNano(), Actor: x.userName(), ClientAddress: r.RemoteAddr, RequestId: x.id, Repository: strings.Clone(x.route.name), After: d.Bytes(),
		Host: strings.Clone(meta.ClientText(r.Host)), UserAgent: strings.Clone(meta.ClientText(redact.Text(r.UserAgent()))),
	}
	if x.route.byTag() {
		e.Tag = strings.Clone(x.route.reference)
	}
	if x.route.handler == metrics.HandlerManifest {
		e.MediaType = res.Header().Get("Content-Type")
		e.Size, _ = strconv.ParseInt(res.Header().Get("Content-Length"), 10, 64)
	}
	s.cfg.Pulls.Pulled(x.route.action(r.Method), e)
}
