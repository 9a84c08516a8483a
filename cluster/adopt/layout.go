package adopt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Distribution's keys, as its registry/storage/paths.go has them. A link holds a digest as text.
//
//	docker/registry/v2/
//	  blobs/<algorithm>/<2 hex>/<hex>/data                            layers, configs and manifests
//	  repositories/<name>/_layers/<algorithm>/<hex>/link              the right to read a blob there
//	  repositories/<name>/_manifests/revisions/<algorithm>/<hex>/link
//	  repositories/<name>/_manifests/tags/<tag>/current/link
//	  repositories/<name>/_manifests/tags/<tag>/index/<algorithm>/<hex>/link   each digest that the tag has had
//	  repositories/<name>/_uploads/<id>/…
const (
	root         = blobs.OldFolder
	repositories = root + "repositories/"

	inLayers    = "_layers"
	inManifests = "_manifests"
	inUploads   = "_uploads"
	inRevisions = inManifests + "/revisions"
)

// maxLink is more bytes than any link has.
const maxLink = 256

// layout reads single objects of the old store. What is not there is blobs.ErrNotFound.
type layout struct{ source blobs.Source }

func dataKey(d meta.Digest) string {
	algorithm, hex, _ := strings.Cut(d.String(), ":")
	return root + "blobs/" + algorithm + "/" + hex[:2] + "/" + hex + "/data"
}

func linkKey(repository, in string, d meta.Digest) string {
	return repositories + repository + "/" + in + "/" + strings.Replace(d.String(), ":", "/", 1) + "/link"
}

func tagKey(repository, tag string) string {
	return repositories + repository + "/" + inManifests + "/tags/" + tag + "/current/link"
}

// get answers at most limit bytes of an object.
func (l layout) get(ctx context.Context, key string, limit int64) ([]byte, error) {
	r, err := l.source.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	body, err := io.ReadAll(io.LimitReader(r, limit))
	return body, broken(err)
}

// broken makes a stream that has ended early an error which may pass.
func broken(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", blobs.ErrUnavailable, err)
	}
	return err
}

// link reads one. It takes the white space and the byte order mark of one that somebody has mended by hand.
func (l layout) link(ctx context.Context, key string) (meta.Digest, error) {
	text, err := l.get(ctx, key, maxLink)
	if err != nil {
		return "", err
	}
	d, err := meta.ParseDigest(strings.Trim(string(text), "\ufeff \t\r\n"))
	if err != nil {
		return "", flawed(damaged, "its link holds %.40q, expected a digest", text)
	}
	return d, nil
}

// empty says whether the store has no repository.
func (l layout) empty(ctx context.Context) (bool, error) {
	for _, err := range l.source.List(ctx, repositories, "") {
		return false, err
	}
	return true, nil
}

// splitKey answers the repository of a key, and the elements below it; none for a key that is not distribution's. A name has
// any depth, but none of its elements begins with an underscore.
func splitKey(key string) (repository string, below []string) {
	repository, rest, _ := strings.Cut(strings.TrimPrefix(key, repositories), "/_")
	switch below = strings.Split("_"+rest, "/"); below[0] {
	case inLayers, inManifests, inUploads:
		return repository, below
	}
	return "", nil
}

// currentOf answers the tag whose present value the elements of a key name, or nothing.
func currentOf(below []string) string {
	if len(below) == 5 && below[0] == inManifests && below[1] == "tags" && below[3] == "current" && below[4] == "link" {
		return below[2]
	}
	return ""
}

// digestOf answers the digest of the last elements of a key, <algorithm>/<hex>/link, or nothing.
func digestOf(last []string) meta.Digest {
	if len(last) != 3 || last[2] != "link" {
		return ""
	}
	d, _ := meta.ParseDigest(last[0] + ":" + last[1]) // distribution would not find it either
	return d
}
