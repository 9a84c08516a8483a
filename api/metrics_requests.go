package api

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// routeSeries are those of one handler and method. Each is looked up by its labels once, when it is first needed: a scrape shows
// it from then on.
type routeSeries struct {
	inflight                           prometheus.Gauge
	seconds, requestSize, responseSize func() prometheus.Observer
	received, sent, ok                 func() prometheus.Counter
	answers                            func(code int) prometheus.Counter
}

func (m *Metrics) findRoutes() {
	m.routes = map[[2]string]*routeSeries{}
	for _, handler := range handlers() {
		for _, method := range []string{"get", "head", "put", "post", "patch", "delete", "options", other} {
			answers := func(code int) prometheus.Counter { return m.requests.WithLabelValues(handler, method, codeLabel(code)) }
			m.routes[[2]string{handler, method}] = &routeSeries{
				inflight:     m.inflight.WithLabelValues(handler),
				seconds:      once(m.seconds.WithLabelValues, handler, method),
				requestSize:  once(m.requestSize.WithLabelValues, handler),
				responseSize: once(m.responseSize.WithLabelValues, handler),
				received:     once(m.received.WithLabelValues, handler),
				sent:         once(m.sent.WithLabelValues, handler),
				ok:           once(m.requests.WithLabelValues, handler, method, "200"),
				answers:      answers,
			}
		}
	}
}

func once[T any](find func(labels ...string) T, labels ...string) func() T {
	return sync.OnceValue(func() T { return find(labels...) })
}

// request counts one request to one of handlers, from now until done.
func (m *Metrics) request(handler, method string) *routeSeries {
	s := m.routes[[2]string{handler, methodLabel(method)}]
	s.inflight.Inc()
	return s
}

func (s *routeSeries) done(code int, took time.Duration, received, sent int64) {
	s.inflight.Dec()
	if code == http.StatusOK {
		s.ok().Inc()
	} else {
		s.answers(code).Inc()
	}
	s.seconds().Observe(took.Seconds())
	s.requestSize().Observe(float64(received))
	s.responseSize().Observe(float64(sent))
	if received > 0 {
		s.received().Add(float64(received))
	}
	if sent > 0 {
		s.sent().Add(float64(sent))
	}
}

// answered counts how long a pull waited for its answer to begin. Refusals do not count: some are slow on purpose.
func (m *Metrics) answered(handler, method string, code int, waited time.Duration) {
	switch {
	case method != http.MethodGet || code >= http.StatusBadRequest:
	case handler == handlerManifest:
		m.manifestWait.Observe(waited.Seconds())
	case handler == handlerBlob:
		m.blobWait.Observe(waited.Seconds())
	}
}

func codeLabel(code int) string {
	if code < 100 || code > 599 {
		return other
	}
	return strconv.Itoa(code)
}

func methodLabel(method string) string {
	switch method {
	case http.MethodGet:
		return "get"
	case http.MethodHead:
		return "head"
	case http.MethodPut:
		return "put"
	case http.MethodPost:
		return "post"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		return "delete"
	case http.MethodOptions:
		return "options"
	}
	return other
}
