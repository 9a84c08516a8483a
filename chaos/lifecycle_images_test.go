package chaos

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"
)

// signedImage is an index of two platforms, with signatures in both ways that cosign has: under a tag made of a digest, and as a
// referrer. crane moves all of it. With -long cosign itself signs and verifies too.
type signedImage struct {
	t         *testing.T
	repo, tag string
	index     descriptor
	parts     []imagePart
	referrer  string // its digest
	signer    *cosign
}

// imagePart is what one push or pull moves; reference is :TAG or @DIGEST.
type imagePart struct {
	reference string
	*layout
}

func pushSigned(t *testing.T, n *node, repo, tag string) *signedImage {
	t.Helper()
	s, l := &signedImage{t: t, repo: repo, tag: tag}, newLayout(t)
	var platforms []descriptor
	for _, arch := range []string{"amd64", "arm64"} {
		layer := tarOf(t, arch, noise(repo+tag+arch, 20_000))
		platforms = append(platforms, l.image(arch, []descriptor{l.put(mediaLayer, layer)}, []string{digestOf(layer)}))
	}
	s.index = l.put(mediaIndex, manifest{MediaType: mediaIndex, Manifests: platforms}.encode())
	l.name(s.index)

	attached := newLayout(t)
	referrer := attached.put(mediaManifest, manifest{MediaType: mediaManifest, ArtifactType: "chaos/signature", Subject: &s.index,
		Config: new(attached.put(mediaConfig, []byte("{}"))), Layers: []descriptor{attached.put(mediaLayer, noise(s.index.Digest, 500))}}.encode())
	attached.name(referrer)
	s.referrer = referrer.Digest
	signature := ":" + strings.Replace(platforms[1].Digest, ":", "-", 1) + ".sig"
	s.parts = []imagePart{{":" + tag, l}, {"@" + s.referrer, attached}, {signature, freshImage(t, signature, 1, 500)}}

	// On a busy machine a grace of seconds can end within a push.
	pusher := newCrane(t, n.addr)
	for _, p := range s.parts {
		eventually(t, time.Minute, "a push", func() error { return pusher.push(t.Context(), p.layout, repo+p.reference) })
	}
	if *long {
		s.signer = new(newCosign(t, n.addr))
		for _, bundle := range []bool{false, true} {
			eventually(t, time.Minute, "a signature", func() error { return s.signer.sign(t.Context(), n.addr+"/"+repo+"@"+s.index.Digest, bundle) })
		}
	}
	return s
}

// isWhole pulls all parts from a node, byte for byte.
func (s *signedImage) isWhole(n *node) {
	t, puller := s.t, newCrane(s.t, n.addr)
	t.Helper()
	for _, p := range s.parts {
		to := &layout{t: t, dir: t.TempDir()}
		must(t, puller.pull(t.Context(), s.repo+p.reference, to))
		want, err := p.contents()
		must(t, err)
		if got, err := to.contents(); err != nil || !maps.Equal(got, want) {
			t.Fatalf("%s%s from %s is %v, pushed was %v: %v", s.repo, p.reference, n.name, got, want, err)
		}
	}
	n.replies(http.StatusOK, "/v2/"+s.repo+"/referrers/"+s.index.Digest, s.referrer)
	if s.signer != nil {
		for _, bundle := range []bool{false, true} {
			must(t, s.signer.verify(t.Context(), n.addr+"/"+s.repo+":"+s.tag, s.signer.public, bundle))
		}
	}
}

// isGone demands that a node serves nothing of it as one of these kinds, manifests or blobs.
func (s *signedImage) isGone(n *node, kinds ...string) {
	s.t.Helper()
	for _, p := range s.parts {
		n.replies(http.StatusNotFound, "/v2/"+s.repo+"/manifests/"+p.reference[1:])
		contents, err := p.contents()
		must(s.t, err)
		for digest := range contents {
			for _, kind := range kinds {
				n.replies(http.StatusNotFound, "/v2/"+s.repo+"/"+kind+"/"+digest)
			}
		}
	}
}

// replies demands a status and words of the first answer to a GET that is not "not now".
func (n *node) replies(status int, path string, words ...string) {
	n.t.Helper()
	r := at(n.url())
	defer r.client.CloseIdleConnections()
	eventually(n.t, time.Minute, n.name+" to answer", func() error {
		err := r.says(n.t.Context(), status, http.MethodGet, path, words...)
		if !strings.Contains(fmt.Sprint(err), "answered 503") {
			must(n.t, err)
		}
		return err
	})
}
