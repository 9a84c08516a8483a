package clienttools

import (
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// SignedImage is a two-platform index with stand-in signatures in both of cosign's formats, all copied with crane. With
// LONG=1, cosign also signs and verifies it.
type SignedImage struct {
	T         *testing.T
	Repo, Tag string
	Index     harness.Descriptor
	Parts     []ImagePart
	referrer  string // digest
	signer    *Cosign
}

// ImagePart is the unit of one push or pull. Its reference is :TAG or @DIGEST.
type ImagePart struct {
	Reference string
	*Layout
}

// PushSigned pushes a SignedImage to the node.
func PushSigned(t *testing.T, n *harness.Node, repo, tag string) *SignedImage {
	t.Helper()
	s, l := &SignedImage{T: t, Repo: repo, Tag: tag}, NewLayout(t)
	var platforms []harness.Descriptor
	for _, arch := range []string{"amd64", "arm64"} {
		layer := harness.TarOf(t, arch, harness.RandomBytes(repo+tag+arch, 20_000))
		platforms = append(platforms, l.PutImage(arch, []harness.Descriptor{l.Put(harness.MediaLayer, layer)}, []string{harness.DigestOf(layer)}))
	}
	s.Index = l.Put(harness.MediaIndex, harness.Manifest{MediaType: harness.MediaIndex, Manifests: platforms}.Encode())
	l.SetRoot(s.Index)

	attached := NewLayout(t)
	referrer := attached.Put(harness.MediaManifest, harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/signature", Subject: &s.Index,
		Config: new(attached.Put(harness.MediaConfig, []byte("{}"))), Layers: []harness.Descriptor{attached.Put(harness.MediaLayer, harness.RandomBytes(s.Index.Digest, 500))}}.Encode())
	attached.SetRoot(referrer)
	s.referrer = referrer.Digest
	signature := ":" + strings.Replace(platforms[1].Digest, ":", "-", 1) + ".sig"
	s.Parts = []ImagePart{{":" + tag, l}, {"@" + s.referrer, attached}, {signature, RandomImage(t, signature, 1, 500)}}

	// On a busy machine, a GC grace period of seconds can expire during a push.
	pusher := NewCrane(t, n.Addr)
	for _, p := range s.Parts {
		harness.Eventually(t, time.Minute, "a push", func() error { return pusher.Push(t.Context(), p.Layout, repo+p.Reference) })
	}
	if harness.Long {
		s.signer = new(NewCosign(t, n.Addr))
		for _, bundle := range []bool{false, true} {
			harness.Eventually(t, time.Minute, "a signature", func() error { return s.signer.Sign(t.Context(), n.Addr+"/"+repo+"@"+s.Index.Digest, bundle) })
		}
	}
	return s
}

// ExpectIntact pulls all parts from the node and verifies their content.
func (s *SignedImage) ExpectIntact(n *harness.Node) {
	t, puller := s.T, NewCrane(s.T, n.Addr)
	t.Helper()
	for _, p := range s.Parts {
		to := &Layout{T: t, Dir: t.TempDir()}
		harness.Must(t, puller.Pull(t.Context(), s.Repo+p.Reference, to))
		want, err := p.Contents()
		harness.Must(t, err)
		if got, err := to.Contents(); err != nil || !maps.Equal(got, want) {
			t.Fatalf("%s%s from %s is %v, want %v: %v", s.Repo, p.Reference, n.Name, got, want, err)
		}
	}
	n.ExpectGet(http.StatusOK, "/v2/"+s.Repo+"/referrers/"+s.Index.Digest, s.referrer)
	if s.signer != nil {
		for _, bundle := range []bool{false, true} {
			harness.Must(t, s.signer.Verify(t.Context(), n.Addr+"/"+s.Repo+":"+s.Tag, s.signer.PublicKeyFile, bundle))
		}
	}
}
