package s3

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// deleteBatch is S3's limit on the number of keys in a DeleteObjects request.
	deleteBatch = 1000
	// maxAbortTries limits how often an upload is aborted while its parts are still arriving.
	maxAbortTries = 5
)

// Delete implements blobs.Store. It deletes up to 1,000 keys per request.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	var failed []error
	for batch := range slices.Chunk(keys, deleteBatch) {
		failed = append(failed, s.deleteBatch(ctx, batch))
	}
	return errors.Join(failed...)
}

func (s *Store) deleteBatch(ctx context.Context, keys []string) error {
	var failed []error
	var objects []types.ObjectIdentifier
	for _, key := range keys {
		full, err := s.fullKey(key)
		if err != nil {
			failed = append(failed, fmt.Errorf("delete: %w", err))
			continue
		}
		objects = append(objects, types.ObjectIdentifier{Key: full})
	}
	failed = append(failed, s.deleteObjects(ctx, objects))
	return errors.Join(failed...)
}

// deleteObjects deletes at most deleteBatch objects, given by their full keys, in one request.
func (b *bucket) deleteObjects(ctx context.Context, objects []types.ObjectIdentifier) error {
	if len(objects) == 0 {
		return nil
	}
	switch versioned, err := b.usesVersions(ctx); {
	case err != nil:
		return fmt.Errorf("delete: %w", err)
	case versioned && !b.areHeads(objects):
		return b.deleteAllVersions(ctx, objects)
	}
	var failed []error
	err := b.call(ctx, 0, func(ctx context.Context) error {
		out, err := b.client.DeleteObjects(ctx, &s3.DeleteObjectsInput{
			Bucket: &b.config.Bucket, Delete: &types.Delete{Objects: objects, Quiet: aws.Bool(true)},
		})
		if err != nil {
			return err
		}
		for _, e := range out.Errors {
			if code := aws.ToString(e.Code); code != "NoSuchKey" {
				failed = append(failed, deleteError(aws.ToString(e.Key), code, aws.ToString(e.Message)))
			}
		}
		return nil
	})
	if errors.Is(err, blobs.ErrUnsupported) {
		return b.deleteSingly(ctx, objects)
	}
	if err != nil {
		failed = append(failed, fmt.Errorf("delete %d keys from %s: %w", len(objects), aws.ToString(objects[0].Key), err))
	}
	return errors.Join(failed...)
}

// deleteSingly sends one request per key, for servers that lack DeleteObjects.
func (b *bucket) deleteSingly(ctx context.Context, objects []types.ObjectIdentifier) error {
	var failed []error
	for _, o := range objects {
		err := b.call(ctx, 0, func(ctx context.Context) error {
			_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.config.Bucket, Key: o.Key})
			return err
		})
		if errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil {
			return errors.Join(append(failed, fmt.Errorf("delete %s and what follows it: %w", *o.Key, err))...)
		}
		if err != nil && !errors.Is(err, blobs.ErrNotFound) {
			failed = append(failed, fmt.Errorf("delete %s: %w", *o.Key, err))
		}
	}
	return errors.Join(failed...)
}

// keyErrorCode is the S3 error code for one key of a DeleteObjects request.
type keyErrorCode string

func (c keyErrorCode) Error() string { return string(c) }

// deleteError returns the error for one key of a DeleteObjects request.
func deleteError(key, code, message string) error {
	if kind := sentinelFor(code, 0); kind != nil {
		return fmt.Errorf("delete %s: %w: %s: %w", key, keyErrorCode(code), message, kind)
	}
	return fmt.Errorf("delete %s: %w: %s", key, keyErrorCode(code), message)
}

// List implements blobs.Store. It skips objects that are not blobs.
func (s *Store) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return s.list(ctx, prefix, after, validateBlobKey)
}

// ListMultiparts implements blobs.Store.
func (s *Store) ListMultiparts(ctx context.Context, prefix string) iter.Seq2[blobs.Multipart, error] {
	return func(yield func(blobs.Multipart, error) bool) {
		input := &s3.ListMultipartUploadsInput{Bucket: &s.config.Bucket, Prefix: aws.String(s.prefix + prefix)}
		for pages := s3.NewListMultipartUploadsPaginator(s.client, input); pages.HasMorePages(); {
			var page *s3.ListMultipartUploadsOutput
			err := s.call(ctx, 0, func(ctx context.Context) (err error) {
				page, err = pages.NextPage(ctx)
				return err
			})
			if err != nil {
				yield(blobs.Multipart{}, fmt.Errorf("list multipart uploads %q: %w", prefix, err))
				return
			}
			for _, u := range page.Uploads {
				key, ok := s.relativeKey(u.Key, validateBlobKey)
				if ok && !yield(blobs.Multipart{Key: key, ID: aws.ToString(u.UploadId), Initiated: aws.ToTime(u.Initiated)}, nil) {
					return
				}
			}
		}
	}
}

// AbortMultipart implements blobs.Store. A part that arrives during an abort may survive it (see "AbortMultipartUpload"
// in the S3 API reference), so the abort is repeated until no parts are listed.
func (s *Store) AbortMultipart(ctx context.Context, key, id string) error {
	full, err := s.fullKey(key)
	if err != nil {
		return fmt.Errorf("abort: %w", err)
	}
	for range maxAbortTries {
		gone, err := s.abortOnce(ctx, full, id)
		if err != nil {
			return fmt.Errorf("abort %s: %w", key, err)
		}
		if gone {
			return nil
		}
	}
	return fmt.Errorf("abort %s: parts are still being uploaded: %w", key, blobs.ErrUnavailable)
}

func (b *bucket) abortOnce(ctx context.Context, full *string, id string) (gone bool, err error) {
	if err := b.abort(ctx, full, id); err != nil {
		return true, ignoreError(err, blobs.ErrNotFound) // Swift responds with NoSuchKey for a completed upload, and still lists its parts.
	}
	parts, err := b.countParts(ctx, full, id)
	if errors.Is(err, blobs.ErrNotFound) { // NoSuchUpload, or NoSuchKey on Ceph RGW
		return true, nil
	}
	return err == nil && parts == 0, err
}

// abort aborts a multipart upload. It returns nil if the upload does not exist.
func (b *bucket) abort(ctx context.Context, full *string, id string) error {
	err := b.call(ctx, 0, func(ctx context.Context) error {
		_, err := b.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &b.config.Bucket, Key: full, UploadId: &id})
		return err
	})
	if hasCode(err, "NoSuchUpload") {
		return nil
	}
	return err
}

// countParts returns the number of parts on the first page of the listing.
func (b *bucket) countParts(ctx context.Context, full *string, id string) (parts int, err error) {
	err = b.call(ctx, 0, func(ctx context.Context) error {
		out, err := b.client.ListParts(ctx, &s3.ListPartsInput{Bucket: &b.config.Bucket, Key: full, UploadId: &id})
		if err == nil {
			parts = len(out.Parts)
		}
		return err
	})
	return parts, err
}
