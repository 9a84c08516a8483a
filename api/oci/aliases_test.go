package oci

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// startRename starts a rename, and returns the function that applies its next step.
func (r *rig) startRename(from, to string) (step func()) {
	propose := func(c *metav1.Command) {
		if _, err := r.ledger.Propose(r.t.Context(), c); err != nil {
			r.t.Fatal(err)
		}
	}
	propose(&metav1.Command{Kind: &metav1.Command_StartRename{StartRename: &metav1.StartRename{From: from, Repository: to}}})
	return func() { propose(meta.RenameStep(from, to)) }
}

func TestAliasServesPullsUnderTheRulesOfTheNewName(t *testing.T) {
	r := newRigWithRules(t)
	layer := []byte("layer")
	image := r.image("old/a", nil, layer)
	d := r.putManifest("old/a", "v1", image)
	r.putManifest("old/a", "v2", image)
	subject := map[string]any{"mediaType": typeImage, "digest": d, "size": len(image)}
	referrer := r.putManifest("old/a", "note", r.image("old/a", map[string]any{"subject": subject}))
	reads := map[string]string{
		"manifests/v1": string(image), "manifests/" + d: string(image), "blobs/" + sha(layer): "layer", "referrers/" + d: referrer,
		"tags/list": `{"name":"old/a","tags":["note","v1","v2"]}`, "_oci/tag-history/v1": d,
	}
	step := r.startRename("old/a", "team/a")
	for range 2 { // the switch, then the cleanup
		step()
		for path, want := range reads {
			p := r.want(r.do("GET", "/v2/old/a/"+path, nil, "As", "user:viewer"), http.StatusOK)
			if !strings.Contains(string(p.body), want) || p.Header.Get(meta.HeaderRenamedTo) != "team/a" {
				t.Errorf("%s: %s %v", path, p.body, p.Header)
			}
		}
	}
	if link := r.do("GET", "/v2/old/a/tags/list?n=1", nil).Header.Get("Link"); !strings.Contains(link, "/v2/old/a/") {
		t.Errorf("the next page is outside the token's scope: %s", link)
	}
	mount := "/v2/team/b/blobs/uploads/?from=old/a&mount=" + sha(layer)
	r.want(r.do("POST", mount, nil, "As", "user:developer", "Scope", "old/a"), http.StatusCreated)

	r.startRename("team/a", "secret/a")()
	for path := range reads {
		r.want(r.do("GET", "/v2/old/a/"+path, nil), http.StatusOK)
		p := r.want(r.do("GET", "/v2/team/a/"+path, nil, "As", "user:admin"), http.StatusForbidden)
		if strings.Contains(string(p.body)+string(r.json(p.Header)), "secret/a") {
			t.Errorf("%s reveals the new name: %s %v", path, p.body, p.Header)
		}
	}
}

func TestPushesPauseDuringARenameAndAreThenDenied(t *testing.T) {
	r := newRig(t, nil)
	image := r.image("team/a", nil)
	r.putManifest("team/a", "v1", image)
	writes := [][2]string{
		{"POST", "/v2/team/a/blobs/uploads/"},
		{"PUT", r.begin("team/a") + "&digest=" + sha(image)},
		{"PUT", "/v2/team/a/manifests/v2"},
		{"DELETE", "/v2/team/a/manifests/v1"},
	}
	step := r.startRename("team/a", "team/b")
	for _, w := range writes {
		p := r.do(w[0], w[1], bytes.NewReader(image), "Content-Type", typeImage)
		if p.StatusCode != http.StatusTooManyRequests || p.Header.Get("Retry-After") == "" {
			t.Errorf("%v during the rename: %d %s", w, p.StatusCode, p.body)
		}
	}
	r.want(r.do("GET", "/v2/team/a/manifests/v1", nil), http.StatusOK)
	step()
	for _, w := range writes {
		p := r.do(w[0], w[1], bytes.NewReader(image), "Content-Type", typeImage)
		if p.StatusCode != http.StatusForbidden || !strings.Contains(string(p.body), "renamed to team/b") {
			t.Errorf("%v after the rename: %d %s", w, p.StatusCode, p.body)
		}
	}
	r.putManifest("team/b", "v2", image)
}
