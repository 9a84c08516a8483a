package pod

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func podJSON(phase, kind, image, id string) string {
	return fmt.Sprintf(`{"spec":{"%[2]ss":[{"name":"c","image":%[3]q}]},"status":{"phase":%[1]q,"%[2]sStatuses":[{"name":"c","imageID":%[4]q}]}}`, phase, kind, image, id)
}

func podListJSON(next, pod string) string {
	return fmt.Sprintf(`{"apiVersion":"v1","items":[%s],"kind":"PodList","metadata":{"continue":%q}}`, pod, next)
}

func TestCensusFindsImagesOfThisRegistry(t *testing.T) {
	for _, c := range [][4]string{
		{"Running", "r.test/a:v1", "r.test/a@sha256:1", "[{a sha256:1 }]"},
		{"Running", "r.test/a:v1", "docker-pullable://r.test/a@sha256:1", "[{a sha256:1 }]"},
		{"Running", "r.test/a:v1", "docker://sha256:1", "[{a v1 }]"},
		{"Running", "r.test/a:v1", "other.test/b@sha256:1", "[{a sha256:1 v1}]"},
		{"Running", "r.test/a:v1", "r.test/b@sha256:1", "[{a sha256:1 v1} {b sha256:1 }]"},
		{"Running", "r.test/a:v1@sha256:2", "r.test/a@sha256:1", "[{a sha256:1 } {a sha256:2 }]"},
		{"Unknown", "a", "r.test/a@sha256:1", "[{a sha256:1 }]"},
		{"Pending", "R.test:443/a/b", "", "[{a/b latest }]"},
		{"Pending", "r.test:5000/a", "", "[]"},
		{"Pending", "r.test.other.test/a", "", "[]"},
		{"Succeeded", "r.test/a:v1", "r.test/a@sha256:1", "[]"},
	} {
		for _, kind := range []string{"container", "initContainer", "ephemeralContainer"} {
			census := Census{Hosts: []string{"r.test"}}
			if err := census.Read(strings.NewReader(podListJSON("", podJSON(c[0], kind, c[1], c[2])))); err != nil || fmt.Sprint(census.Images()) != c[3] {
				t.Errorf("%s %q: got %v, %v", kind, c, census.Images(), err)
			}
		}
	}
}

func TestCensusRejectsIncompletePodList(t *testing.T) {
	whole := podListJSON("", podJSON("Pending", "container", "r.test/a", ""))
	bad := []string{whole + whole, podListJSON("more", ""), podListJSON("", `{"kind":"Deployment"}`), `{"kind":"Status"}`, "NAME READY", "[]"}
	for i := range whole {
		bad = append(bad, whole[:i])
	}
	for _, text := range bad {
		if new(Census).Read(strings.NewReader(text)) == nil {
			t.Errorf("read %s", text)
		}
	}
}

func TestCensusFollowsPagination(t *testing.T) {
	for last, want := range map[string]string{"": "<nil>", "expired": "410 Gone"} {
		pages := map[string]string{
			"":     podListJSON("a+b=", podJSON("Pending", "container", "r.test/a", "")),
			"a+b=": podListJSON(last, podJSON("Pending", "container", "r.test/b", "")),
		}
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			page := pages[r.FormValue("continue")]
			if page == "" || r.URL.Path != "/api/v1/pods" || r.FormValue("limit") == "" || r.Header.Get("Authorization") != "Bearer t" {
				w.WriteHeader(http.StatusGone)
			}
			fmt.Fprint(w, page)
		}))
		defer server.Close()
		api, err := openAPI(accountAt(t, server))
		if err != nil {
			t.Fatal(err)
		}
		census := Census{Hosts: []string{"r.test"}}
		if err := census.listPods(t.Context(), api); !strings.Contains(fmt.Sprint(err), want) || len(census.Images()) != 2 {
			t.Errorf("got %v and %v, want two images and %s", census.Images(), err, want)
		}
	}
}
