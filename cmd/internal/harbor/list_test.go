package harbor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbortest"
)

func TestDeletionsBetweenPagesHideNoEntry(t *testing.T) {
	const total = 350
	var requests atomic.Int64
	mux := http.NewServeMux()
	mux.Handle("/", harbortest.Start(t, "main"))
	mux.HandleFunc(apiRoot+"/projects", func(w http.ResponseWriter, r *http.Request) {
		deleted := requests.Add(1) - 1 // each request deletes the first project
		n, _ := strconv.ParseInt(r.FormValue("page"), 10, 64)
		var page []Project
		for id := deleted + (n-1)*pageSize; id < total && len(page) < pageSize; id++ {
			page = append(page, Project{ID: id})
		}
		if err := json.NewEncoder(w).Encode(page); err != nil {
			t.Error(err)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	if all, err := open(t, server.URL).Projects(t.Context()); err != nil || len(all) != total {
		t.Errorf("got %d of %d projects: %v", len(all), total, err)
	}
}
