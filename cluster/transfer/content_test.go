package transfer_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

func TestDeclaredSizesAreNotTrusted(t *testing.T) {
	for _, declared := range []int64{0, 7, 1 << 40} {
		withDefaultRegistries(t, func(p *pair) {
			d := p.from.AddBlob("app", layer("a"))
			d.Size = declared
			p.image("v1", d)
			if got := p.mustCopy(); got.Bytes != 100_002 || !bytes.Equal(p.to.Content("app", d.Digest), layer("a")) {
				p.Errorf("declared %d: %+v", declared, got)
			}
		})
	}
}

func TestBuildKitCacheIsCopiedFromASourceWithoutSizes(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		d := p.from.AddBlob("app", layer("a"))
		d.MediaType = v1.MediaTypeImageLayerGzip
		p.from.AddIndex("app", "v1", d)
		p.config.Source = uncheckedSource{p.config.Source, packed(d.Digest), bytes.Clone}
		p.mustCopy()
	})
}

func TestADeniedSignatureTagIsAbsentOnlyIfItIsNotListed(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		image := p.from.AddImage("app", "v1", layer("a"))
		signature := cosignTag(image.Descriptor, ".sig")
		p.from.AddImage("app", signature, []byte("signature"))
		undo := p.from.Fail("", ".sig", 0, remotetest.Status(http.StatusForbidden))
		p.from.Fail("", "/manifests/sha256-", 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if !strings.HasSuffix(r.URL.Path, signature) {
				remotetest.Status(http.StatusForbidden)(w, r, next)
				return
			}
			next.ServeHTTP(w, r)
		})
		p.expectFailure(remote.ErrDenied, signature)
		undo()

		undo = p.from.Fail("GET", "/tags/list", 0, remotetest.Status(http.StatusForbidden))
		p.expectFailure(remote.ErrDenied, ".att")
		undo()

		p.config.Source = transfer.Remote(newClient(p.T, p.from).SharingTagLists())
		before := p.from.Count("GET", "/tags/list")
		if p.mustCopy(); p.to.Tag("app", signature) == "" || p.from.Count("GET", "/tags/list") != before+1 {
			p.Errorf("got %q, with %q", p.to.Tags("app"), p.from.Requests())
		}
		p.from.Fail("", "/manifests/v2", 0, remotetest.Status(http.StatusForbidden))
		if _, err := p.config.Source.Resolve(p.Context(), "app", "v2"); transfer.Absent(err) {
			p.Errorf("an ordinary tag: %v", err)
		}
	})
}

func TestASignatureTagWrittenAfterItsDenialIsCopied(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		signature := cosignTag(p.from.AddImage("app", "v1", layer("a")).Descriptor, ".sig")
		clearDenial := p.from.Fail("", signature, 0, remotetest.Status(http.StatusForbidden))
		p.from.Fail("GET", "/tags/list", 1, remotetest.Before(func() {
			p.from.AddImage("app", signature, []byte("signature"))
			clearDenial()
		}))
		p.mustCopy()
		if p.to.Tag("app", signature) == "" {
			p.Errorf("got the tags %q, want %s among them", p.to.Tags("app"), signature)
		}
	})
}

func TestANewUnreadableSignatureAtTheTargetIsNotOverwritten(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		signature := cosignTag(p.from.AddImage("app", "v1", layer("a")).Descriptor, ".sig")
		p.from.AddImage("app", signature, []byte("ours"))
		p.to.AddImage("app", "other", layer("b"))
		p.to.Fail(http.MethodHead, signature, 0, remotetest.Status(http.StatusForbidden))
		p.to.Fail(http.MethodGet, signature, 0, remotetest.Status(http.StatusForbidden))
		if _, err := p.config.Target.Resolve(p.Context(), "app", signature); !transfer.Absent(err) {
			p.Fatalf("before the signature exists: %v", err)
		}
		theirs := p.to.AddImage("app", signature, []byte("theirs"))
		p.expectFailure(remote.ErrDenied, signature)
		if got := p.to.Tag("app", signature); got != theirs.Digest {
			p.Errorf("the signature at the target is %s, want %s", got, theirs.Digest)
		}
	})
}
