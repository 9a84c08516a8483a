package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// versionPage is the number of versions that one request lists.
	versionPage = 1000
	// versionWorkers is the number of keys whose versions are changed concurrently.
	versionWorkers = 16
)

// version is a version of an object, or a delete marker. key includes the root directory.
type version struct {
	key, id, etag      string
	size               int64
	modified           time.Time
	isLatest, isMarker bool
}

// usesVersions reports whether the bucket is a replica that has, or has had, versioning. A bucket whose setting may not be
// read counts as unversioned, and Inspect reports it.
func (b *bucket) usesVersions(ctx context.Context) (bool, error) {
	if replica := b.replica.Load(); !replica || b.versioned.Load() {
		return replica, nil
	}
	err := b.call(ctx, 0, func(ctx context.Context) error {
		out, err := b.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &b.config.Bucket})
		if err == nil && out.Status != "" {
			b.versioned.Store(true)
		}
		return err
	})
	if err != nil && !isSettingAbsent(err) && !hasCode(err, "AccessDenied") {
		return false, fmt.Errorf("read the bucket's versioning: %w", err)
	}
	return b.versioned.Load(), nil
}

// withPermission names the permission that a request needs, if err is a denial.
func withPermission(err error, permission string) error {
	if hasStatus(err, http.StatusForbidden) {
		return fmt.Errorf("check that the credentials allow %s: %w", permission, err)
	}
	return err
}

// listVersions returns one page of versions, and the input for the next page or nil. The page is sorted by key. The
// versions of a key start with the latest, and those that are not delete markers are sorted from new to old.
func (b *bucket) listVersions(
	ctx context.Context, in s3.ListObjectVersionsInput,
) (page []version, next *s3.ListObjectVersionsInput, err error) {
	var out *s3.ListObjectVersionsOutput
	in.Bucket, in.MaxKeys = &b.config.Bucket, aws.Int32(cmp.Or(b.versionsPerPage, versionPage))
	err = b.call(ctx, 0, func(ctx context.Context) (err error) {
		out, err = b.client.ListObjectVersions(ctx, &in)
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list versions: %w", withPermission(err, "s3:ListBucketVersions"))
	}
	for _, m := range out.DeleteMarkers {
		page = append(page, version{
			key:      aws.ToString(m.Key),
			id:       aws.ToString(m.VersionId),
			isLatest: aws.ToBool(m.IsLatest),
			isMarker: true,
			modified: aws.ToTime(m.LastModified),
		})
	}
	for _, v := range out.Versions {
		page = append(page, version{
			key: aws.ToString(v.Key), id: aws.ToString(v.VersionId), isLatest: aws.ToBool(v.IsLatest),
			etag: aws.ToString(v.ETag), size: aws.ToInt64(v.Size), modified: aws.ToTime(v.LastModified),
		})
	}
	isStart := func(key, id string) bool {
		return key == aws.ToString(in.KeyMarker) && id == aws.ToString(in.VersionIdMarker)
	}
	page = slices.DeleteFunc(page, func(v version) bool { return isStart(v.key, v.id) }) // versitygw repeats it
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(page, func(a, b version) int {
		return cmp.Or(strings.Compare(a.key, b.key), rank[a.isLatest]-rank[b.isLatest])
	})
	switch {
	case !aws.ToBool(out.IsTruncated):
		return page, nil, nil
	case aws.ToString(out.NextKeyMarker) == "" || isStart(*out.NextKeyMarker, aws.ToString(out.NextVersionIdMarker)):
		return nil, nil, errors.New("list versions: the server truncated the listing without a new position")
	}
	in.KeyMarker, in.VersionIdMarker = out.NextKeyMarker, out.NextVersionIdMarker
	return page, &in, nil
}

// versionPages yields the versions of the registry's objects. It reads one page ahead, so that the caller may delete the
// versions of a page: a listing may not continue from a version that no longer exists.
func (b *bucket) versionPages(ctx context.Context) iter.Seq2[[]version, error] {
	return func(yield func([]version, error) bool) {
		var previous []version
		for next := (&s3.ListObjectVersionsInput{Prefix: &b.prefix}); next != nil; {
			var page []version
			var err error
			if page, next, err = b.listVersions(ctx, *next); err != nil {
				yield(nil, err)
				return
			}
			if !yield(previous, nil) {
				return
			}
			previous = slices.DeleteFunc(page, func(v version) bool { return b.kindOf(v) == foreignObject })
		}
		yield(previous, nil)
	}
}

type objectKind int

const (
	foreignObject objectKind = iota
	layerObject
	archivedObject
	// mutableObject is one of blobs.Objects, such as an ownership marker.
	mutableObject
	// transientObject is never undeleted, and its lock is never extended.
	transientObject
)

func (b *bucket) kindOf(v version) objectKind {
	switch name := strings.TrimPrefix(v.key, b.prefix); {
	case isTransient(name):
		return transientObject
	case strings.HasPrefix(name, objectsPrefix):
		return mutableObject
	case strings.HasPrefix(name, auxiliaryPrefix):
		return archivedObject
	case validateBlobKey(name) == nil:
		return layerObject
	}
	return foreignObject
}

// eachVersion calls fn for the versions of several keys concurrently. It passes the versions of one key one after another,
// the latest last. It continues with the other keys after an error, unless the store is unavailable, and returns the first error.
func eachVersion(page []version, fn func(version) error) error {
	return eachConcurrently(func(yield func([]version) bool) {
		for start, end := 0, 1; start < len(page); end++ {
			if end == len(page) || page[end].key != page[start].key {
				if !yield(page[start:end]) {
					return
				}
				start = end
			}
		}
	}, func(versions []version) error {
		for _, v := range slices.Backward(versions) {
			if err := fn(v); err != nil {
				return err
			}
		}
		return nil
	})
}

// eachConcurrently calls fn for each item, and returns the first error. It stops early only if the store is unavailable.
func eachConcurrently[T any](items iter.Seq[T], fn func(T) error) error {
	var group errgroup.Group
	group.SetLimit(versionWorkers)
	var unavailable atomic.Bool
	for item := range items {
		if unavailable.Load() {
			break
		}
		group.Go(func() error {
			err := fn(item)
			if errors.Is(err, blobs.ErrUnavailable) {
				unavailable.Store(true)
			}
			return err
		})
	}
	return group.Wait()
}

// versionsOf yields the versions of one key, in the order of listVersions.
func (b *bucket) versionsOf(ctx context.Context, key string) iter.Seq2[version, error] {
	return func(yield func(version, error) bool) {
		for next := (&s3.ListObjectVersionsInput{Prefix: &key}); next != nil; {
			var page []version
			var err error
			if page, next, err = b.listVersions(ctx, *next); err != nil {
				yield(version{}, err)
				return
			}
			for _, v := range page {
				if v.key != key || !yield(v, nil) {
					return
				}
			}
		}
	}
}

// findHidden returns the version of key that a delete marker hides. It returns the error otherwise if there is none, or if
// the bucket is not a versioned replica.
func (b *bucket) findHidden(ctx context.Context, key string, otherwise error) (version, error) {
	if versioned, err := b.usesVersions(ctx); err != nil || !versioned {
		return version{}, cmp.Or(err, otherwise)
	}
	for v, err := range b.versionsOf(ctx, key) {
		switch {
		case err != nil:
			return version{}, err
		case v.isMarker:
		case v.isLatest && errors.Is(otherwise, blobs.ErrExists):
			return version{}, otherwise
		default: // It is the latest if the marker was just removed, and the key must not be reported as missing then.
			return v, nil
		}
	}
	return version{}, otherwise
}

// deleteAllVersions deletes the versions of objects, except those that are locked, and at most versionPage for each key.
func (b *bucket) deleteAllVersions(ctx context.Context, objects []types.ObjectIdentifier) error {
	return eachConcurrently(slices.Values(objects), func(o types.ObjectIdentifier) error {
		var versions []version
		for v, err := range b.versionsOf(ctx, *o.Key) {
			if err != nil {
				return fmt.Errorf("delete %s: %w", *o.Key, err)
			}
			versions = append(versions, v)
			if len(versions) == versionPage {
				break
			}
		}
		return eachVersion(versions, func(v version) error { return b.deleteVersion(ctx, v) })
	})
}

// deleteVersion permanently deletes a version or a delete marker. It returns nil if the version is locked.
func (b *bucket) deleteVersion(ctx context.Context, v version) error {
	_, err := b.deleteUnlessLocked(ctx, v)
	return err
}

func (b *bucket) deleteUnlessLocked(ctx context.Context, v version) (deleted bool, err error) {
	err = b.call(ctx, 0, func(ctx context.Context) error {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.config.Bucket, Key: &v.key, VersionId: &v.id})
		return err
	})
	if err == nil || isVersionGone(err) {
		return true, nil
	}
	if !v.isMarker && b.isLocked(ctx, v, err) {
		return false, nil
	}
	return false, fmt.Errorf("delete a version of %q: %w", v.key, withPermission(err, "s3:DeleteObjectVersion"))
}

func isVersionGone(err error) bool {
	return errors.Is(err, blobs.ErrNotFound) || hasCode(err, "NoSuchVersion")
}
