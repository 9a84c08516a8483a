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

// The key layout of distribution, as defined in its registry/storage/paths.go. A link contains a digest as text.
//
//	docker/registry/v2/
//	  blobs/<algorithm>/<2 hex>/<hex>/data                            layers, configs and manifests
//	  repositories/<name>/_layers/<algorithm>/<hex>/link              grants the repository access to a blob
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

// maxLink limits the bytes read from a link. Every valid link is shorter.
const maxLink = 256

// layout reads single objects from the old store. It returns blobs.ErrNotFound for a missing object.
type layout struct{ source blobs.Source }

func dataKey(d meta.Digest) string {
	algorithm, hex, _ := strings.Cut(d.String(), ":")
	return root + "blobs/" + algorithm + "/" + hex[:2] + "/" + hex + "/data"
}

func linkKey(repository, folder string, d meta.Digest) string {
	return repositories + repository + "/" + folder + "/" + strings.Replace(d.String(), ":", "/", 1) + "/link"
}

func tagKey(repository, tag string) string {
	return repositories + repository + "/" + inManifests + "/tags/" + tag + "/current/link"
}

// get returns at most limit bytes of an object.
func (l layout) get(ctx context.Context, key string, limit int64) ([]byte, error) {
	r, err := l.source.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	body, err := io.ReadAll(io.LimitReader(r, limit))
	return body, truncatedAsTransient(err)
}

// truncatedAsTransient turns the unexpected end of a stream into a transient error.
func truncatedAsTransient(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", blobs.ErrUnavailable, err)
	}
	return err
}

// link reads the digest in a link. It tolerates the white space and byte order mark of a link that was edited by hand.
func (l layout) link(ctx context.Context, key string) (meta.Digest, error) {
	text, err := l.get(ctx, key, maxLink)
	if err != nil {
		return "", err
	}
	d, err := meta.ParseDigest(strings.Trim(string(text), "\ufeff \t\r\n"))
	if err != nil {
		return "", skipf(noteDamaged, "its link holds %.40q, expected a digest", text)
	}
	return d, nil
}

// empty reports whether the store has no repositories.
func (l layout) empty(ctx context.Context) (bool, error) {
	for _, err := range l.source.List(ctx, repositories, "") {
		return false, err
	}
	return true, nil
}

// splitKey returns the repository of a key and the path elements below it, or zero values if the key is not in
// distribution's layout. A repository name may have any depth, but none of its elements begins with an underscore.
func splitKey(key string) (repository string, below []string) {
	repository, rest, _ := strings.Cut(strings.TrimPrefix(key, repositories), "/_")
	below = strings.Split("_"+rest, "/")
	switch below[0] {
	case inLayers, inManifests, inUploads:
		return repository, below
	}
	return "", nil
}

// currentTagOf returns the tag whose current link the elements name, or "" if they name something else.
func currentTagOf(below []string) string {
	if len(below) == 5 && below[0] == inManifests && below[1] == "tags" && below[3] == "current" && below[4] == "link" {
		return below[2]
	}
	return ""
}

// digestOf returns the digest in the final elements of a key, <algorithm>/<hex>/link, or "" if there is none.
func digestOf(last []string) meta.Digest {
	if len(last) != 3 || last[2] != "link" {
		return ""
	}
	d, _ := meta.ParseDigest(last[0] + ":" + last[1]) // Distribution ignores an invalid digest too.
	return d
}
