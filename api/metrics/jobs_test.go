package metrics

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestNodesWithTheSameNameShareAJobSeries(t *testing.T) {
	r := New()
	err := r.WatchJobs(func() []*adminv1.JobHealth {
		return []*adminv1.JobHealth{{Name: "store", Node: "a"}, {Name: "store", Node: "a", Problems: []*adminv1.JobProblem{{}}}}
	})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	if !strings.Contains(w.Body.String(), `pontoon_job_problems{member="a",name="store"} 1`) {
		t.Errorf("the scrape returned %d: %s", w.Code, w.Body)
	}
}
