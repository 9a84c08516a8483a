package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// Old implements blobs.Old for the bucket of a Distribution registry.
type Old struct{ s *Store }

// Old returns a view of Distribution's data in the same bucket and root directory. It is valid until s is closed.
func (s *Store) Old() *Old {
	old := *s
	old.old = true
	return &Old{&old}
}

// Open implements blobs.Source.
func (o *Old) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return o.s.Open(ctx, key, offset, length)
}

// Stat implements blobs.Source.
func (o *Old) Stat(ctx context.Context, key string) (int64, error) { return o.s.Stat(ctx, key) }

// Presign implements blobs.Source.
func (o *Old) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return o.s.Presign(ctx, key, lifetime)
}

// Delete implements blobs.Old.
func (o *Old) Delete(ctx context.Context, keys ...string) error { return o.s.Delete(ctx, keys...) }

// List implements blobs.Source. It does not list the parts of the bucket outside blobs.OldFolder.
func (o *Old) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	if strings.HasPrefix(blobs.OldFolder, prefix) {
		prefix = blobs.OldFolder
	}
	return o.s.list(ctx, prefix, after, blobs.ValidateOldKey)
}

// maxCopySize is S3's size limit for CopyObject and for a copied part. copyPartSize is the size of each copied part; it
// is fixed, which also suits servers that require equal parts.
const (
	maxCopySize  = 5 << 30
	copyPartSize = 1 << 30
)

// Copy performs a server-side copy of an object of size bytes to the first key of the attempt to, verifies the size, and
// returns the new key. No data passes through this node. The credentials of s must allow reading from. Copy returns
// blobs.ErrUnsupported if from is at another endpoint.
func (s *Store) Copy(ctx context.Context, from *Old, key string, size int64, to blobs.Name) (string, error) {
	if err := s.copy(ctx, from, key, size, to, maxCopySize, copyPartSize); err != nil {
		return "", fmt.Errorf("copy %s: %w", key, err)
	}
	return to.Key(0), nil
}

func (s *Store) copy(ctx context.Context, from *Old, key string, size int64, to blobs.Name, maxSize, partSize int64) error {
	if strings.TrimRight(from.s.config.endpoint(), "/") != strings.TrimRight(s.config.endpoint(), "/") {
		return fmt.Errorf("it is at another endpoint: %w", blobs.ErrUnsupported)
	}
	full, err := from.s.fullKey(key)
	if err != nil {
		return err
	}
	source := from.s.copySource(*full)
	if size <= maxSize {
		err = s.copyWhole(ctx, source, size, to.Key(0))
	} else {
		var ranges []byteRange
		for offset := int64(0); offset < size; offset += partSize {
			ranges = append(ranges, byteRange{offset, min(partSize, size-offset)})
		}
		err = s.copyRanges(ctx, source, ranges, nil, to.Key(0))
	}
	if err != nil {
		return err
	}
	return s.verifyLength(ctx, to.Key(0), size)
}

// copySource returns the header that names an object, given by its full key, as the source of a copy.
func (b *bucket) copySource(full string) *string {
	path := (&url.URL{Path: b.config.Bucket + "/" + full}).EscapedPath()
	return aws.String(strings.ReplaceAll(path, "+", "%2B")) // servers decode "+" as a space
}

// copyWhole copies an object in one request, which is safe to retry.
func (s *Store) copyWhole(ctx context.Context, source *string, size int64, key string) error {
	full, err := s.fullKey(key)
	if err != nil {
		return err
	}
	in := &s3.CopyObjectInput{
		Bucket: &s.config.Bucket, Key: full, CopySource: source,
		MetadataDirective: types.MetadataDirectiveReplace, StorageClass: types.StorageClass(s.config.StorageClass),
	}
	in.ServerSideEncryption, in.SSEKMSKeyId = s.encryption()
	return s.call(ctx, size/16, func(ctx context.Context) error {
		_, err := s.client.CopyObject(ctx, in)
		return err
	})
}

type byteRange struct{ offset, size int64 }

// copyRanges joins ranges of an object, followed by pieces, with a multipart upload, which it aborts on failure. If the node
// is killed, the upload becomes an orphan.
func (s *Store) copyRanges(ctx context.Context, source *string, ranges []byteRange, pieces []blobs.Piece, key string) (err error) {
	plain := *s // For a copied range, versitygw returns the checksum of the whole source, and then rejects it.
	s, plain.noChecksums = &plain, new(atomic.Bool)
	s.noChecksums.Store(true)
	full, err := s.fullKey(key)
	if err != nil {
		return err
	}
	id, err := s.createMultipart(ctx, key)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.abort(context.WithoutCancel(ctx), full, id))
		}
	}()
	var parts []blobs.Part
	for _, r := range ranges {
		p := blobs.Part{Number: int32(len(parts) + 1), Size: r.size}
		in := &s3.UploadPartCopyInput{
			Bucket:          &s.config.Bucket,
			Key:             full,
			UploadId:        &id,
			PartNumber:      &p.Number,
			CopySource:      source,
			CopySourceRange: rangeOf(r.offset, p.Size),
		}
		err := s.call(ctx, p.Size/16, func(ctx context.Context) error {
			out, err := s.client.UploadPartCopy(ctx, in)
			if err != nil {
				return err
			}
			if out.CopyPartResult == nil {
				return fmt.Errorf("the response identifies no part: %w", blobs.ErrUnsupported)
			}
			p.ETag = aws.ToString(out.CopyPartResult.ETag)
			return nil
		})
		if err != nil {
			return fmt.Errorf("part %d: %w", p.Number, err)
		}
		parts = append(parts, p)
	}
	if len(pieces) > 0 {
		p, err := s.uploadPart(ctx, key, id, int32(len(parts)+1), objstore.PieceContent(pieces...))
		if err != nil {
			return err
		}
		parts = append(parts, p)
	}
	return s.completeMultipart(ctx, key, id, parts)
}
