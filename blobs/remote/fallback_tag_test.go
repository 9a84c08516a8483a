package remote_test

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// referrerRig is a registry without the referrers API, with a subject and a referrer that is ready to be pushed.
type referrerRig struct {
	up                *remotetest.Registry
	client            *remote.Client
	subject, referrer remotetest.Image
	fallbackTag       string
}

func newReferrerRig(t *testing.T) referrerRig {
	up := remotetest.New(remotetest.Options{NoReferrers: true})
	subject := up.AddImage("a/b", "1")
	up.AddBlob("a/b", []byte("ours"))
	up.AddBlob("a/b", []byte("{}"))
	referrer := up.AddReferrer("other", subject.Descriptor, "a/sbom", []byte("ours"))
	return referrerRig{up, client(t, up, remote.Config{}), subject, referrer, remote.FallbackTag(subject.Digest)}
}

// addIndex makes the fallback tag list a referrer from another client.
func (r referrerRig) addIndex() remotetest.Image {
	return r.up.AddIndex("a/b", r.fallbackTag, r.up.AddImage("a/b", "", []byte("theirs")).Descriptor)
}

func (r referrerRig) deny(pathPart string) {
	r.up.Fail(http.MethodGet, pathPart, 0, remotetest.Status(http.StatusForbidden))
}

func (r referrerRig) putReferrer(t *testing.T) error {
	return r.client.PutManifest(t.Context(), "a/b", r.referrer.Digest.String(), manifest(r.referrer))
}

func (r referrerRig) wantFallbackTag(t *testing.T, want remotetest.Image) {
	t.Helper()
	if got := r.up.Tag("a/b", r.fallbackTag); got != want.Digest {
		t.Errorf("the fallback tag is %s, want %s", got, want.Digest)
	}
}

func TestDeniedFallbackTagIsKeptIfTheTagListIsDenied(t *testing.T) {
	r := newReferrerRig(t)
	index := r.addIndex()
	r.deny(r.fallbackTag)
	r.deny("/tags/list")
	checkErrorKind(t, r.putReferrer(t), remote.ErrDenied)
	r.wantFallbackTag(t, index)
	_, err := r.client.Referrers(t.Context(), "a/b", r.subject.Digest)
	checkErrorKind(t, err, remote.ErrDenied)
}

func TestDeniedFallbackTagIsKeptIfItIsNewerThanATagList(t *testing.T) {
	r := newReferrerRig(t)
	r.client = r.client.SharingTagLists()
	r.deny(r.fallbackTag)
	_, err := r.client.Referrers(t.Context(), "a/b", r.subject.Digest)
	must(t, err)
	index := r.addIndex()
	checkErrorKind(t, r.putReferrer(t), remote.ErrDenied)
	r.wantFallbackTag(t, index)
}

func TestDeniedFallbackTagIsWrittenIfThereIsNoTagList(t *testing.T) {
	r := newReferrerRig(t)
	r.deny(r.fallbackTag)
	r.up.Fail(http.MethodGet, "/tags/list", 0, remotetest.Status(http.StatusNotFound))
	must(t, r.putReferrer(t))
	if r.up.Tag("a/b", r.fallbackTag) == "" {
		t.Error("the fallback tag was not written")
	}
}

func TestFallbackTagThatIsNotAnIndexIsKept(t *testing.T) {
	r := newReferrerRig(t)
	image := r.up.AddImage("a/b", r.fallbackTag, []byte("another image"))
	checkErrorKind(t, r.putReferrer(t), remote.ErrUnsupported)
	r.wantFallbackTag(t, image)
	must(t, r.client.DeleteManifest(t.Context(), "a/b", r.referrer.Digest.String()))
	if found, err := r.client.Referrers(t.Context(), "a/b", r.subject.Digest); err != nil || len(found) > 0 {
		t.Errorf("got the referrers %v (%v), want none", found, err)
	}
}

// `cosign copy` tags an image with its own fallback tag.
func TestImageDoesNotReplaceItsReferrers(t *testing.T) {
	r := newReferrerRig(t)
	must(t, r.client.PutManifest(t.Context(), "a/b", r.fallbackTag, manifest(r.subject)))
	r.wantFallbackTag(t, r.subject)
	must(t, r.putReferrer(t))
	checkErrorKind(t, r.client.PutManifest(t.Context(), "a/b", r.fallbackTag, manifest(r.subject)), remote.ErrUnsupported)
	if found, err := r.client.Referrers(t.Context(), "a/b", r.subject.Digest); err != nil || len(found) != 1 {
		t.Errorf("got the referrers %v (%v), want one", found, err)
	}
}

func TestImageDoesNotReplaceReferrersThatCannotBeRead(t *testing.T) {
	r := newReferrerRig(t)
	index := r.addIndex()
	r.deny(r.fallbackTag)
	checkErrorKind(t, r.client.PutManifest(t.Context(), "a/b", r.fallbackTag, manifest(r.subject)), remote.ErrDenied)
	r.wantFallbackTag(t, index)
}

func TestImageGetsItsFallbackTagIfTheRegistryHasTheReferrersAPI(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	subject := up.AddImage("a/b", "1")
	up.AddReferrer("a/b", subject.Descriptor, "a/sbom", []byte("sbom"))
	tag := remote.FallbackTag(subject.Digest)
	must(t, client(t, up, remote.Config{}).PutManifest(t.Context(), "a/b", tag, manifest(subject)))
	if got := up.Tag("a/b", tag); got != subject.Digest {
		t.Errorf("the tag is %q, want %s", got, subject.Digest)
	}
}
