package memory

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	maxManifest, maxInline = 4 << 20, 64 << 10
	// frame is the room for the other members of a document.
	frame      = 512
	mediaIndex = "application/vnd.oci.image.index.v1+json"
)

var subject = harness.DigestOf([]byte("subject"))

// fill returns comma-separated items that leave only the frame of a document of the given size.
func fill(size int, item func(i int) string) string {
	out := []byte(item(0))
	for i := 1; len(out)+len(item(i)) < size-frame; i++ {
		out = append(out, ","+item(i)...)
	}
	return string(out)
}

func repeat(size int, item string) string { return fill(size, func(int) string { return item }) }

func annotations(size int) string {
	return `"annotations":{` + fill(size, func(i int) string { return fmt.Sprintf(`"%x":""`, i) }) + "}"
}

// indexStart returns the start of a referrer of subject. Each id gives another digest.
func indexStart(id int) string {
	return fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"id":%d,"subject":{"digest":%q,"size":1},`, mediaIndex, id, subject)
}

func index(id int, members string) []byte { return []byte(indexStart(id) + members + "}") }

func get(path string) func(int) request {
	return func(int) request { return request{method: http.MethodGet, path: path} }
}

// put pushes another manifest for each client, without a Content-Length.
func put(repository, members string) func(int) request {
	return func(i int) request {
		body := io.MultiReader(strings.NewReader(indexStart(i)), strings.NewReader(members), strings.NewReader("}"))
		return request{method: http.MethodPut, path: fmt.Sprintf("/v2/%s/manifests/t%d", repository, i), body: body}
	}
}

func call(method, codec, encoding, body string) func(int) request {
	return func(int) request {
		header := http.Header{"Content-Type": {"application/" + codec}, "Content-Encoding": {encoding}}
		return request{http.MethodPost, "/pontoon.admin.v1." + method, header, strings.NewReader(body)}
	}
}

// pushAll pushes count manifests. target returns the repository and the reference of each.
func (s *site) pushAll(t *testing.T, count int, target func(i int) (repository, reference string, body []byte)) {
	var group errgroup.Group
	group.SetLimit(32)
	for i := range count {
		group.Go(func() error {
			repository, reference, body := target(i)
			return s.client.PutManifest(t.Context(), repository, reference, mediaIndex, body)
		})
	}
	harness.Must(t, group.Wait())
}

func (s *site) testManifests(t *testing.T) {
	long := index(0, `"annotations":{"a":"`+strings.Repeat("x", maxManifest-frame)+`"}`)
	s.flood(t, "push one annotation", http.StatusCreated, func(int) request {
		return request{method: http.MethodPut, path: "/v2/team/long/manifests/v1", body: bytes.NewReader(long)}
	})
	s.flood(t, "pull", http.StatusOK, get("/v2/team/long/manifests/v1"))
	s.flood(t, "push many annotations", http.StatusCreated, put("team/many", annotations(maxManifest)))
	s.flood(t, "push inline", http.StatusCreated, put("team/inline", annotations(maxInline)))
	s.flood(t, "push nested", http.StatusCreated, put("team/nested", `"x":[`+repeat(maxManifest, `{"":{"":{"":0}}}`)+"]"))
	placeholder := fmt.Sprintf(`"x":%q,"Layers":[%s]`, harness.DigestOf([]byte("{}")), repeat(maxManifest, "0"))
	s.flood(t, "push unvalidated layers", http.StatusCreated, put("team/unvalidated", placeholder))
	s.flood(t, "push invalid", http.StatusBadRequest, put("team/invalid", `"manifests":[`+repeat(maxManifest, "0")+"]"))

	// Foreign layers need not exist, and each is a reference in the Raft command and a row in Apply.
	references := `"manifests":[` + fill(maxManifest, func(i int) string {
		return fmt.Sprintf(`{"mediaType":"application/vnd.oci.image.layer.nondistributable.v1.tar","digest":"sha256:%064x","size":1}`, i)
	}) + "]"
	harness.Must(t, s.client.PutManifest(t.Context(), "team/index", "v1", mediaIndex, index(-1, references)))
	s.flood(t, "pull index", http.StatusOK, get("/v2/team/index/manifests/v1"))
	s.flood(t, "push index", http.StatusCreated, put("team/index", references))
}

func (s *site) testReferrers(t *testing.T) {
	for name, members := range map[string]string{
		"large":   annotations(maxManifest),
		"escaped": `"annotations":{"a":"` + strings.Repeat("<", maxManifest-frame) + `"}`,
	} {
		harness.Must(t, s.client.PutManifest(t.Context(), "team/"+name, "v1", mediaIndex, index(0, members)))
		s.flood(t, name, http.StatusOK, get("/v2/team/"+name+"/referrers/"+subject))
	}
	members := annotations(maxInline)
	s.pushAll(t, 200, func(i int) (string, string, []byte) { return "team/attached", fmt.Sprint("t", i), index(i, members) })
	s.flood(t, "inline", http.StatusOK, get("/v2/team/attached/referrers/"+subject))
	s.flood(t, "as manifests", http.StatusOK,
		call("RepositoryService/ListManifests", "json", "identity", `{"repository":"team/attached","pageSize":1000}`))
	s.flood(t, "as outlines", http.StatusOK,
		call("RepositoryService/ListTags", "json", "identity", `{"repository":"team/attached","pageSize":1000,"outlines":true}`))
}

func (s *site) testListings(t *testing.T) {
	s.pushAll(t, 100, func(i int) (string, string, []byte) {
		body := index(i, `"manifests":[]`)
		reference := harness.DigestOf(body) + "?"
		for tag := range 100 {
			reference += fmt.Sprintf("&tag=%0128d", 100*i+tag)
		}
		return "team/tags", reference, body
	})
	s.pushAll(t, 1000, func(i int) (string, string, []byte) {
		return fmt.Sprintf("names/%0249d", i), "v1", index(0, `"manifests":[]`)
	})
	s.flood(t, "page of tags", http.StatusOK, get("/v2/team/tags/tags/list?n=10000"))
	s.flood(t, "all tags", http.StatusOK, get("/v2/team/tags/tags/list"))
	s.flood(t, "catalog", http.StatusOK, get("/v2/_catalog"))
	s.flood(t, "search", http.StatusOK, get("/v1/search?q=names&n=1000"))
	s.flood(t, "admin", http.StatusOK, call("RepositoryService/ListManifests", "json", "identity", `{"repository":"team/tags","pageSize":1000}`))
}

func (s *site) testAdminBodies(t *testing.T) {
	const apply, maxBody = "ObjectService/ApplyObjects", 16 << 20
	const emptyObject = "\x0a\x00"
	// The node still decodes this number of objects.
	const objects = 1_200_000
	long := `{"source":"` + strings.Repeat("x", maxBody-frame) + `"}`
	var compressed bytes.Buffer
	zip := gzip.NewWriter(&compressed)
	io.WriteString(zip, long)
	harness.Must(t, zip.Close())
	s.flood(t, "long string", http.StatusBadRequest, call(apply, "json", "identity", long))
	s.flood(t, "compressed", http.StatusBadRequest, call(apply, "json", "gzip", compressed.String()))
	s.flood(t, "json objects", http.StatusBadRequest, call(apply, "json", "identity", `{"objects":[`+repeat(3*objects, "{}")+"]}"))
	s.flood(t, "protobuf objects", http.StatusBadRequest, call(apply, "proto", "identity", strings.Repeat(emptyObject, objects)))
	s.flood(t, "too many objects", http.StatusBadRequest, call(apply, "proto", "identity", strings.Repeat(emptyObject, maxBody/2)))
	s.flood(t, "policy", http.StatusBadRequest,
		call("AccessService/ApplyPolicy", "json", "identity", `{"sections":["rules"],"policy":{"rules":[`+repeat(3*objects, "{}")+"]}}"))

	browser := harness.NewConsoleClient(t)
	browser.WaitForPage(s.entry.URL()+"/ui/login", harness.LoginForm(harness.User("ann")), "ann")
	cookie, form := browser.Session().String(), "repository=team/ordinary&description="+strings.Repeat("x", 1<<20-frame)
	s.flood(t, "console form", http.StatusBadRequest, func(int) request {
		header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {cookie}}
		return request{http.MethodPost, "/ui/readme/edit", header, strings.NewReader(form)}
	})
}

func (s *site) testRemotes(t *testing.T) {
	const repositories, mirrored = 250, 16 // a cache runs at most 256 fetches
	members := annotations(maxManifest)
	remote, body := remotetest.New(remotetest.Options{}), []byte(`{"schemaVersion":2,"mediaType":"`+mediaIndex+`",`+members+"}")
	for i := range repositories {
		remote.AddManifest(fmt.Sprint("app", i), "v1", mediaIndex, body)
	}
	server := httptest.NewServer(remote)
	defer server.Close()
	s.entry.MustCLI("remote", "create", "up", server.URL)
	s.entry.MustCLI("cache", "create", "hub", "--remote", "up", "--allow", "**")
	digest := harness.DigestOf(body)
	s.flood(t, "cache", http.StatusOK, func(i int) request {
		return request{method: http.MethodGet, path: fmt.Sprintf("/v2/hub/app%d/manifests/%s", i%repositories, digest)}
	})

	for i := range mirrored {
		unique := fmt.Appendf(nil, `{"id":%d,%s`, i, body[1:])
		harness.Must(t, s.client.PutManifest(t.Context(), fmt.Sprint("mirrored/app", i), "v1", mediaIndex, unique))
	}
	s.entry.MustCLI("replication", "create", "mirrored/copy", "mirrored/**", "up:")
	harness.Eventually(t, 5*time.Minute, "the replication", func() error {
		if n := remote.Count(http.MethodPut, "/manifests/v1"); n < mirrored {
			return fmt.Errorf("%d manifests are copied", n)
		}
		return nil
	})
	t.Logf("peak with replication: %d MiB", s.peak(t)>>20)
}
