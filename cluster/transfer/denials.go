package transfer

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// listingLife is how long a listing is reused. It only explains denials, so a new signature that can be read is found
	// immediately.
	listingLife = 30 * time.Second
	// maxListings limits the repositories whose listings are kept.
	maxListings = 16
)

// signatureListings caches the signature tags of repositories, because each copied manifest needs three lookups.
type signatureListings struct {
	mu           sync.Mutex // guards byRepository
	byRepository map[string]signatureListing
}

type signatureListing struct {
	tags map[string]bool
	at   time.Time
}

// headTag looks up a tag. It turns a 403 for a signature tag into remote.ErrNotFound if the repository's tag list lacks the
// tag. Some Artifactory setups respond with 403 for every missing tag (https://github.com/sigstore/cosign/issues/2973). A
// listed tag is looked up again. If it is still denied, or the list cannot be read, the result is an error, so that no image
// is copied without its signature.
func (r Registry) headTag(ctx context.Context, repository, tag string) (v1.Descriptor, error) {
	found, err := r.client.HeadManifest(ctx, repository, tag)
	e, ok := errors.AsType[*remote.Error](err)
	if !ok || e.Status != http.StatusForbidden || !errors.Is(e.Kind, remote.ErrDenied) || meta.SubjectOfTag(tag) == "" {
		return found, err
	}
	switch listed, listErr := r.signatureTags(ctx, repository); {
	case Passing(listErr):
		return found, listErr
	case listErr != nil:
		return found, err
	case listed[tag]: // the tag may have been written since the denial
		return r.client.HeadManifest(ctx, repository, tag)
	}
	return found, remote.ErrNotFound
}

func (r Registry) signatureTags(ctx context.Context, repository string) (map[string]bool, error) {
	l := r.listings
	l.mu.Lock()
	listing := l.byRepository[repository]
	l.mu.Unlock()
	if time.Since(listing.at) < listingLife {
		return listing.tags, nil
	}
	tags := map[string]bool{}
	for tag, err := range r.client.Tags(ctx, repository) {
		if err != nil {
			return nil, err
		}
		if meta.SubjectOfTag(tag) != "" {
			tags[tag] = true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byRepository == nil || len(l.byRepository) >= maxListings {
		l.byRepository = map[string]signatureListing{}
	}
	l.byRepository[repository] = signatureListing{tags, time.Now()}
	return tags, nil
}
