package api

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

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
		x.route.handler != handlerManifest && x.route.handler != handlerBlob,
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
	if x.route.handler == handlerManifest {
		e.MediaType = res.Header().Get("Content-Type")
		e.Size, _ = strconv.ParseInt(res.Header().Get("Content-Length"), 10, 64)
	}
	s.cfg.Pulls.Pulled(x.route.action(r.Method), e)
}

// WebhookFigures are those of cluster/notify.
type WebhookFigures = struct {
	Lag                        time.Duration
	SetAside, Halted           int
	Delivered, Failed, Dropped uint64
}

// WatchWebhooks makes every scrape ask source. Call it once.
func (m *Metrics) WatchWebhooks(source func() WebhookFigures) error {
	figures := func(f WebhookFigures) []figure {
		return []figure{
			{"pontoon_webhook_lag_seconds", "On the leader: age of the oldest event that a webhook has yet to deliver.", f.Lag.Seconds(), prometheus.GaugeValue},
			{"pontoon_webhook_set_aside", "On the leader: dead-lettered webhook events.", float64(f.SetAside), prometheus.GaugeValue},
			{"pontoon_webhook_halted", "On the leader: webhooks that are stopped or paused.", float64(f.Halted), prometheus.GaugeValue},
			{"pontoon_webhook_delivered_total", "Webhook requests of this node that a receiver accepted.", float64(f.Delivered), prometheus.CounterValue},
			{"pontoon_webhook_failures_total", "Webhook requests of this node that failed.", float64(f.Failed), prometheus.CounterValue},
			{"pontoon_webhook_pulls_dropped_total", "Pull events of this node that a webhook subscribes to and that were not delivered.", float64(f.Dropped), prometheus.CounterValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(WebhookFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}
