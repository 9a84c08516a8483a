package azure

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
)

// pageSize is the number of blobs in a page of a listing. maxConcurrentDeletes limits the requests of one call to Delete.
const pageSize, maxConcurrentDeletes = 1000, 16

// pageRequest selects a page of a listing. Names are relative to the root directory.
type pageRequest struct {
	prefix string
	// startFrom is the first name, if not empty. Servers may ignore it.
	startFrom string
	marker    *string
	limit     int32
	include   container.ListBlobsInclude
}

type page struct {
	items []*container.BlobItem
	// next is the marker of the next page, or nil. Even an empty page may have one.
	next *string
}

func (s *Store) listPage(ctx context.Context, r pageRequest) (p page, err error) {
	options := &container.ListBlobsFlatOptions{Marker: r.marker, MaxResults: &r.limit, Include: r.include}
	if prefix := s.prefix + r.prefix; prefix != "" {
		options.Prefix = &prefix
	}
	if r.startFrom != "" {
		ctx = withStartFrom(ctx, s.prefix+r.startFrom)
	}
	err = s.call(ctx, 0, func(ctx context.Context) error {
		out, err := s.client.Load().container.NewListBlobsFlatPager(options).NextPage(ctx)
		if err == nil && out.Segment == nil {
			err = errors.New("the response is not a list of blobs: check serviceurl")
		}
		p.items = value(out.Segment).BlobItems
		if value(out.NextMarker) != "" {
			p.next = out.NextMarker
		}
		return err
	})
	return p, err
}

// errHierarchical is the error of a listing that needs byte order, on an account that sorts "/" before all other characters. See
// the remarks in https://learn.microsoft.com/en-us/rest/api/storageservices/list-blobs.
var errHierarchical = fmt.Errorf("%w: the storage account has a hierarchical namespace, whose listings are in another order, "+
	"so repositories would be missed: copy the blobs to an account without it, or copy the images from the running registry",
	blobs.ErrUnsupported)

// list yields the blobs whose keys pass validate, and skips all others.
func (s *Store) list(ctx context.Context, prefix, after string, limit int32, validate func(string) error) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		request := pageRequest{prefix: prefix, limit: limit}
		if strings.HasPrefix(after, prefix) {
			request.startFrom = after
		} else if after > prefix {
			return
		}
		for {
			p, err := s.listPage(ctx, request)
			if err != nil {
				yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, err))
				return
			}
			for _, item := range p.items {
				key, inRoot := strings.CutPrefix(value(item.Name), s.prefix)
				properties := value(item.Properties)
				isDirectory := value(properties.ResourceType) == "directory"
				if isDirectory && strings.HasPrefix(prefix, oldRepositories) { // Only the names of repositories are affected.
					yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, errHierarchical))
					return
				}
				if !inRoot || key <= after || isDirectory || validate(key) != nil {
					continue
				}
				if !yield(blobs.Object{Key: key, Size: value(properties.ContentLength), Modified: value(properties.LastModified)}, nil) {
					return
				}
			}
			request.marker = p.next
			if p.next == nil {
				return
			}
		}
	}
}

func anyKey(string) error { return nil }

// List implements blobs.Store. It skips other blobs, and uploads that are not committed.
func (s *Store) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return s.list(ctx, prefix, after, pageSize, s.validateKey)
}

// Holds reports whether any blob exists under prefix within the root directory. For blobs.OldFolder, it also finds the
// names of Distribution 2.
func (s *Store) Holds(ctx context.Context, prefix string) (bool, error) {
	found, err := s.holds(ctx, prefix)
	if !found && err == nil && prefix == blobs.OldFolder {
		return s.withLeadingSlash().holds(ctx, prefix)
	}
	return found, err
}

func (s *Store) holds(ctx context.Context, prefix string) (bool, error) {
	for _, err := range s.list(ctx, prefix, "", 10, anyKey) {
		return err == nil, err
	}
	return false, nil
}

// Delete implements blobs.Store. It sends one request per key.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	return s.deleteAll(ctx, keys, s.validateKey)
}

// deleteAll deletes the blobs whose names pass validate. It stops early if Azure does not respond.
func (s *Store) deleteAll(ctx context.Context, names []string, validate func(string) error) error {
	failed := make([]error, len(names))
	var stopped atomic.Bool
	var requests errgroup.Group
	requests.SetLimit(maxConcurrentDeletes)
	for i, name := range names {
		if stopped.Load() {
			failed[i] = fmt.Errorf("delete %.200s and %d more: not attempted", name, len(names)-i-1)
			break
		}
		if err := validate(name); err != nil {
			failed[i] = fmt.Errorf("delete: %w", err)
			continue
		}
		requests.Go(func() error {
			failed[i] = s.deleteBlob(ctx, name)
			if isNoResponse(failed[i]) {
				stopped.Store(true)
			}
			return nil
		})
	}
	_ = requests.Wait() // the errors are in failed
	return errors.Join(failed...)
}

func isNoResponse(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// deleteBlob deletes a blob if it exists. Its snapshots are deleted too, because they would block the deletion.
func (s *Store) deleteBlob(ctx context.Context, name string) error {
	err := s.call(ctx, 0, func(ctx context.Context) error {
		_, err := s.blob(name).Delete(ctx, &blob.DeleteOptions{DeleteSnapshots: new(blob.DeleteSnapshotsOptionTypeInclude)})
		return err
	})
	if err != nil && !errors.Is(err, blobs.ErrNotFound) {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}
