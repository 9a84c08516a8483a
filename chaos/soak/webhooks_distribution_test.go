package soak

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const sameNotifications = `notifications:
  events: {includereferences: true}
  endpoints:
    - {name: all, url: "URL/all", timeout: 30s, headers: {Authorization: [Bearer x]}}
    - {name: few, url: "URL/few", timeout: 30s, ignoredmediatypes: [application/octet-stream], ignore: {actions: [delete]}}
    - {name: none, url: "URL/all", disabled: true}
`

// TestNotificationsMatchDistribution gives Pontoon and distribution the same notifications section and requests, and
// compares their notifications. Only IDs, times, ports and order may differ.
func TestNotificationsMatchDistribution(t *testing.T) {
	for _, relative := range []string{"false", "true"} {
		t.Run("relativeurls="+relative, func(t *testing.T) { compareNotifications(t, "REGISTRY_HTTP_RELATIVEURLS="+relative) })
	}
}

func compareNotifications(t *testing.T, env ...string) {
	in, dir, old := fakes.NewReceiver(t, func(string) int { return http.StatusOK }), harness.LogDir(t), harness.FreeAddr(t)
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, Env: env, ExtraYAML: strings.ReplaceAll(sameNotifications, "URL", in.URL+"/ours")}, "ann")
	harness.ReplaceFile(t, filepath.Join(dir, "old.yml"), strings.ReplaceAll(sameNotifications, "URL", in.URL+"/theirs")+fmt.Sprintf(`version: 0.1
http: {addr: %q}
auth: {htpasswd: {realm: old, path: %q}}
storage: {delete: {enabled: true}, filesystem: {rootdirectory: %q}}
`, old, g.HtpasswdFile(g.Nodes[0]), t.TempDir()))
	harness.StartProcess(t, dir, "distribution", env, harness.RequireProgram(t, "docker-registry"), "serve", "old.yml")
	for who, addr := range map[string]string{"/ours": g.Nodes[0].Addr, "/theirs": old} {
		r := harness.NewClient("http://" + addr).WithAuth(harness.User("ann").BasicAuth())
		harness.Eventually(t, time.Minute, who+" to serve", func() error { return r.Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/") })
		triggerNotifications(t, r, func(tag string) {
			harness.Must(t, harness.PushSmall(t.Context(), r, "mark", tag))
			_, err := r.Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/mark/manifests/"+tag, http.Header{"Accept": {harness.MediaManifest}}, nil)
			harness.Must(t, err)
			for _, path := range []string{who + "/all", who + "/few"} {
				in.WaitFor(t, path, `(?s)"push".*"`+tag+`"`)
				in.WaitFor(t, path, `(?s)"pull".*"`+tag+`"`)
			}
		})
	}
	for _, path := range []string{"/all", "/few"} {
		ours, theirs := envelopes(t, in.Deliveries("/ours"+path), g.Nodes[0].Addr), envelopes(t, in.Deliveries("/theirs"+path), old)
		both := maps.Clone(ours)
		maps.Copy(both, theirs)
		for _, e := range slices.Sorted(maps.Keys(both)) {
			if ours[e] != theirs[e] {
				t.Errorf("%s: sent %d times by Pontoon and %d times by distribution: %s", path, ours[e], theirs[e], e)
			}
		}
		t.Logf("%s: %d envelopes from Pontoon, %d from distribution",
			path, len(in.Deliveries("/ours"+path)), len(in.Deliveries("/theirs"+path)))
	}
}

// triggerNotifications sends the requests that cause notifications. It calls settle wherever all notifications must have been
// delivered.
func triggerNotifications(t *testing.T, r *harness.Client, settle func(tag string)) {
	ctx, layer, config := t.Context(), harness.RandomBytes("layer", 1000), []byte("{}")
	image := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config)), Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, layer)}}.Encode()
	index := harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{harness.Describe(harness.MediaManifest, image)}}.Encode()
	harness.Must(t, errors.Join(r.PushBlob(ctx, "team/app", layer), r.PushBlob(ctx, "team/app", config),
		r.PutManifest(ctx, "team/app", harness.DigestOf(image), harness.MediaManifest, image), r.PutManifest(ctx, "team/app", "v1", harness.MediaManifest, image),
		r.PutManifest(ctx, "team/app", "v1", harness.MediaManifest, image), r.PutManifest(ctx, "team/app", "all", harness.MediaIndex, index)))
	ask := func(status int, method, path string) {
		_, err := r.Expect(ctx, status, method, "/v2/team/"+path, http.Header{"Accept": {harness.MediaManifest, harness.MediaIndex}}, nil)
		harness.Must(t, err)
	}
	ask(http.StatusCreated, http.MethodPost, "copy/blobs/uploads/?from=team/app&mount="+harness.DigestOf(layer))
	ask(http.StatusNotFound, http.MethodGet, "app/manifests/absent")
	for _, path := range []string{"manifests/v1", "manifests/all", "manifests/" + harness.DigestOf(image), "blobs/" + harness.DigestOf(layer)} {
		ask(http.StatusOK, http.MethodGet, "app/"+path)
		ask(http.StatusOK, http.MethodHead, "app/"+path)
	}
	settle("pulled")
	for _, path := range []string{"app/manifests/" + harness.DigestOf(index), "app/manifests/" + harness.DigestOf(image), "copy/blobs/" + harness.DigestOf(layer)} {
		ask(http.StatusAccepted, http.MethodDelete, path)
	}
	settle("deleted")
}

var perEventFields = regexp.MustCompile(`"(id|timestamp|instanceID|addr)":"[^"]+"`)

// envelopes normalizes the notification envelopes and counts each distinct one.
func envelopes(t *testing.T, deliveries []fakes.Delivery, addr string) map[string]int {
	counts := map[string]int{}
	for _, l := range deliveries {
		var e any
		harness.Must(t, json.Unmarshal([]byte(strings.ReplaceAll(l.Body, addr, "HOST")), &e))
		text, _ := json.Marshal(e)
		mediaType := strings.Replace(l.Header.Get("Content-Type"), ".v1+", ".v2+", 1) // distribution 3 renamed the media type
		counts[fmt.Sprint(mediaType, l.Header["Authorization"], perEventFields.ReplaceAllString(string(text), "$1"))]++
	}
	return counts
}
