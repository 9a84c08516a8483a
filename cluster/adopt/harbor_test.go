package adopt

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// fakeHarbor implements listProjects, listArtifacts and getArtifact as described in api/v2.0/swagger.yaml of Harbor 2.16.
// Like Harbor's src/pkg/artifact/dao, it omits accessories and untagged children from lists. As observed on a running
// Harbor 2.16, an unknown repository has an empty list, and only proxy cache projects have a registry_id.
type fakeHarbor struct {
	// mu guards the fields below. A request that a pass has canceled may still be in progress.
	mu           sync.Mutex
	repositories map[string][]*harborArtifact
	// status, if not 0, is the HTTP status of every artifact request.
	status int
}

func (h *fakeHarbor) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

type harborArtifact struct {
	body     string
	tags     []string
	children []string
	unlisted bool
	pulled   time.Time
}

const harborPushTime = "2024-03-01T10:00:00.123Z"

func (a *harborArtifact) json() doc {
	var tags, references []doc // null when there are none
	for _, name := range a.tags {
		tags = append(tags, doc{"name": name, "push_time": harborPushTime, "pull_time": "0001-01-01T00:00:00.000Z", "immutable": false})
	}
	for _, child := range a.children {
		references = append(references, doc{"child_digest": digestOfText(child).String()})
	}
	return doc{"digest": digestOfText(a.body).String(), "type": "IMAGE", "pull_time": a.pulled, "tags": tags, "references": references}
}

func writeHarborPage(w http.ResponseWriter, r *http.Request, list []doc) {
	n, _ := strconv.Atoi(r.FormValue("page"))
	size, _ := strconv.Atoi(r.FormValue("page_size"))
	json.NewEncoder(w).Encode(list[min(len(list), (n-1)*size):min(len(list), n*size)])
}

func (h *fakeHarbor) handler() http.Handler {
	refuse := func(w http.ResponseWriter, status int) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"errors":[{"code":%q,"message":"no"}]}`, strings.ToUpper(strings.ReplaceAll(http.StatusText(status), " ", "_")))
	}
	artifacts := func(w http.ResponseWriter, r *http.Request) {
		name, _ := url.PathUnescape(r.PathValue("repository")) // the name is URL-encoded twice
		all := h.repositories[r.PathValue("project")+"/"+name]
		size, _ := strconv.Atoi(r.FormValue("page_size"))
		reference := r.PathValue("reference")
		i := slices.IndexFunc(all, func(a *harborArtifact) bool {
			return slices.Contains(a.tags, reference) || digestOfText(a.body).String() == reference
		})
		switch {
		case h.status != 0:
			refuse(w, h.status)
		case size > 100:
			refuse(w, http.StatusUnprocessableEntity)
		case reference != "" && i < 0:
			refuse(w, http.StatusNotFound)
		case reference != "":
			json.NewEncoder(w).Encode(all[i].json())
		default:
			list := []doc{}
			for _, a := range all {
				if !a.unlisted {
					list = append(list, a.json())
				}
			}
			writeHarborPage(w, r, list)
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v2.0/projects", func(w http.ResponseWriter, r *http.Request) {
		var projects []doc
		for i := range harborPage {
			projects = append(projects, doc{"name": fmt.Sprint("empty", i)})
		}
		writeHarborPage(w, r, append(projects, doc{"name": "team"}, doc{"name": "proxy", "registry_id": 1}))
	})
	mux.HandleFunc("GET /api/v2.0/projects/{project}/repositories/{repository}/artifacts", artifacts)
	mux.HandleFunc("GET /api/v2.0/projects/{project}/repositories/{repository}/artifacts/{reference}", artifacts)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if user, password, _ := r.BasicAuth(); user != "admin" || password != "Harbor12345" {
			refuse(w, http.StatusUnauthorized)
			return
		}
		h.change(func() { mux.ServeHTTP(w, r) })
	})
}

func (s *fixture) remote(h http.Handler) {
	server := httptest.NewServer(h)
	s.t.Cleanup(server.Close)
	s.Remote = func(context.Context, string) (*remote.Client, error) {
		return remote.New(remote.Config{URL: server.URL, Transport: server.Client().Transport, Login: remote.Password("admin", "Harbor12345")})
	}
}

func TestImportsTagsAndArtifactsFromHarborAPI(t *testing.T) {
	s := newFixture(t)
	child, removed := s.image(app, "", "child"), s.image(app, "stale", "removed")
	list, signature := s.index(app, "", child), s.image(app, "", "signature")
	signed := strings.Replace(digestOfText(list).String(), ":", "-", 1) + ".sig"
	s.put(app, "latest", removed)
	s.image("team/dropped", "v1", "removed")
	latest := &harborArtifact{body: list, tags: []string{"latest", "soon-gone"}, children: []string{child}}
	h := &fakeHarbor{repositories: map[string][]*harborArtifact{app: {
		latest, {body: child, unlisted: true}, {body: signature, tags: []string{signed}, unlisted: true},
	}}}
	many := map[string]string{}
	for i := range harborPage + 1 {
		tag := fmt.Sprint("v", i)
		many[tag] = s.image("team/a/b", "", "child", doc{"annotations": doc{"tag": tag}})
		h.repositories["team/a/b"] = append(h.repositories["team/a/b"], &harborArtifact{body: many[tag], tags: []string{tag}})
	}
	s.remote(h.handler())
	const harbor = `harbor: "harbor"`
	left := []string{"deleted team/app|deleted in Harbor: 1", "deleted team/dropped|deleted in Harbor: 1"}
	if got := s.pass(harbor, "manifests: 104 blobs: 3 new_tags: 104", left...).GetWarnings(); !strings.Contains(fmt.Sprint(got), "no longer in Harbor: 2") {
		t.Errorf("got %q", got)
	}
	want := map[string]string{"latest": list, "soon-gone": list, signed: signature}
	s.expectTags(app, want)
	s.expectTags("team/a/b", many)
	s.view(func(v *meta.View) {
		date, _ := time.Parse(time.RFC3339, harborPushTime)
		if row, _ := v.Tag(app, "latest"); row.GetPushed().GetWallTime() != date.UnixNano() || s.manifest(removed) != nil {
			t.Errorf("latest is %v, and what Harbor has deleted %v", row, s.manifest(removed))
		}
	})

	only := ` repositories: "team/app"`
	s.pass(only, "failed_repositories: 1", "refused team/app|--harbor harbor")
	h.change(func() { h.status = http.StatusForbidden })
	s.pass(harbor+only, "failed_repositories: 1", "refused team/app|Harbor returned no information")
	h.change(func() { h.status = http.StatusBadGateway })
	if _, err := s.try(harbor); !isTransient(err) {
		t.Errorf("got %v", err)
	}
	h.change(func() { h.status, latest.unlisted = 0, true }) // simulates an artifact that pagination skipped
	s.pass(harbor+only, "unchanged_tags: 3", left[0])
	s.expectTags(app, want)

	h.change(func() { latest.tags = latest.tags[:1] })
	s.pass(harbor+only, "deleted_tags: 1 unchanged_tags: 2", left[0], "deleted team/app soon-gone")
	delete(want, "soon-gone")
	s.remote(http.NotFoundHandler())
	if _, err := s.try(harbor); err == nil || !strings.Contains(err.Error(), "expected Harbor 2") {
		t.Errorf("got %v", err)
	}
	s.expectTags(app, want)
}

func TestSkipsHarborProxyCaches(t *testing.T) {
	s := newFixture(t)
	const cached = "proxy/base/alpine"
	h := &fakeHarbor{repositories: map[string][]*harborArtifact{
		app:    {{body: s.image(app, "", "own"), tags: []string{"v1"}}},
		cached: {{body: s.image(cached, "", "cached"), tags: []string{"v1"}}},
	}}
	s.remote(h.handler())
	s.pass(`harbor: "harbor"`, "manifests: 1 blobs: 2 new_tags: 1", "cache "+cached+"|proxy caches are not imported")
}

func TestRetentionKeepsImagesThatWerePulledFromHarbor(t *testing.T) {
	s := newFixture(t)
	artifact := func(tag string, pulled time.Time) *harborArtifact {
		return &harborArtifact{body: s.image(app, "", tag), tags: []string{tag}, pulled: pulled}
	}
	now := time.Now()
	old := artifact("old", now.AddDate(-1, 0, 0))
	h := &fakeHarbor{repositories: map[string][]*harborArtifact{app: {
		artifact("prod", now.Add(-time.Hour)), old, artifact("unused", time.Time{}),
	}}}
	s.remote(h.handler())
	s.pass(`harbor: "harbor"`, "manifests: 3 blobs: 4 new_tags: 3")
	s.wait(meta.AdoptedStay + units.Day)
	for _, tag := range []string{"build-1", "build-2", "build-3"} {
		s.push(app, tag, tag)
	}
	wantExpired := func(rule string, want ...string) {
		t.Helper()
		got := slices.DeleteFunc(s.expiredTags(rule+" delete_after: 0"), func(tag string) bool { return strings.HasPrefix(tag, "build") })
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, expected %q", rule, got, want)
		}
	}
	wantExpired("keep_last_pulled: 1", "old", "unused")
	wantExpired("keep_last_pulled: 3", "unused")

	h.change(func() { old.pulled = now.Add(time.Duration(meta.AdoptedStay)) })
	s.pass(`harbor: "harbor"`, "unchanged_tags: 3")
	wantExpired(fmt.Sprint("keep_pulled: ", 2*units.Day), "prod", "unused")
	s.view(func(v *meta.View) {
		if pulls, err := v.Pulls(app, digestOfText(old.body)); pulls.GetCount() != 0 || err != nil {
			t.Errorf("got %v, %v", pulls, err)
		}
	})
}
