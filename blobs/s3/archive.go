package s3

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Archive implements blobs.Archive in the same bucket as the blobs. Names are used as keys unchanged, so that operators
// can find them.
type Archive struct{ b *bucket }

// Archive returns the archive in the store's bucket.
func (s *Store) Archive() *Archive { return &Archive{&s.bucket} }

// Put implements blobs.Archive using If-None-Match. It does not retry after a lost response; blobs.RetryArchive does,
// because it can recognize the object written by an earlier try.
func (a *Archive) Put(ctx context.Context, name string, body []byte) error {
	if err := blobs.ValidateArchived(name, body); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	in := &s3.PutObjectInput{Key: aws.String(a.b.prefix + name)}
	// Colder classes charge extra for small objects that are read often or deleted soon.
	if !strings.HasPrefix(name, auxiliaryPrefix+"marker/") && !isTransient(name) {
		in.StorageClass = types.StorageClass(a.b.config.StorageClass)
	}
	if _, err := a.b.putIfAbsent(ctx, in, body); err != nil {
		return fmt.Errorf("put %s: %w", name, err)
	}
	return nil
}

// Get implements blobs.Archive.
func (a *Archive) Get(ctx context.Context, name string) (body []byte, err error) {
	if err := blobs.ValidateArchiveName(name); err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	body, _, err = a.b.fetch(ctx, name, blobs.MaxArchived)
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", name, err)
	}
	return body, nil
}

// List implements blobs.Archive. It skips objects whose names are not valid archive names.
func (a *Archive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return a.b.list(ctx, prefix, after, blobs.ValidateArchiveName)
}

// Delete implements blobs.Archive. It deletes up to 1,000 objects per request.
func (a *Archive) Delete(ctx context.Context, names ...string) error {
	var failed []error
	for batch := range slices.Chunk(names, deleteBatch) {
		var objects []types.ObjectIdentifier
		for _, name := range batch {
			if err := blobs.ValidateArchiveName(name); err != nil {
				failed = append(failed, fmt.Errorf("delete: %w", err))
				continue
			}
			objects = append(objects, types.ObjectIdentifier{Key: aws.String(a.b.prefix + name)})
		}
		failed = append(failed, a.b.deleteObjects(ctx, objects))
	}
	return errors.Join(failed...)
}
