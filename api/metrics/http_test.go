package metrics

import (
	"fmt"
	"testing"
)

func TestLabelsAreBounded(t *testing.T) {
	m := New()
	for i := range 1000 {
		m.HTTP.Begin(HandlerBlob, fmt.Sprintf("METHOD%d", i)).End(Result{Status: i})
	}
	if got := len(series(t, m, "registry_http_requests_total")); got > 600 {
		t.Errorf("%d series", got)
	}
	if got := len(series(t, m, "registry_http_request_duration_seconds")); got != 1 {
		t.Errorf("%d series of durations", got)
	}
}
