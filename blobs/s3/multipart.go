package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// createMultipart starts a multipart upload. A retry may leave an unreferenced upload behind, which the orphan sweep
// aborts.
func (b *bucket) createMultipart(ctx context.Context, key string) (id string, err error) {
	full, err := b.fullKey(key)
	if err != nil {
		return "", err
	}
	sse, keyID := b.encryption()
	input := &s3.CreateMultipartUploadInput{
		Bucket: &b.config.Bucket, Key: full,
		ServerSideEncryption: sse, SSEKMSKeyId: keyID, StorageClass: types.StorageClass(b.config.StorageClass),
	}
	err = b.call(ctx, 0, func(ctx context.Context) error {
		return b.withChecksumFallback(func(withChecksum bool) error {
			input.ChecksumAlgorithm = ""
			if withChecksum {
				input.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32c
			}
			out, err := b.client.CreateMultipartUpload(ctx, input)
			if err == nil {
				id = aws.ToString(out.UploadId)
			}
			return err
		})
	})
	if err == nil && id == "" {
		err = fmt.Errorf("the response has no upload id: %w", blobs.ErrUnavailable)
	}
	if err != nil {
		return "", fmt.Errorf("create multipart upload %s: %w", key, err)
	}
	return id, nil
}

// uploadPart uploads c as a part. Retries are safe because they send the same number and bytes.
func (s *Store) uploadPart(ctx context.Context, key, id string, number int32, c objstore.Content) (blobs.Part, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return blobs.Part{}, err
	}
	part := blobs.Part{Number: number, Size: c.Size}
	input := &s3.UploadPartInput{Bucket: &s.config.Bucket, Key: full, UploadId: &id, PartNumber: &number, ContentLength: aws.Int64(c.Size)}
	err = s.send(ctx, c, func(ctx context.Context, b *objstore.Body) error {
		return s.withChecksumFallback(func(withChecksum bool) error {
			if _, err := b.Seek(0, io.SeekStart); err != nil {
				return err
			}
			input.Body, input.ChecksumCRC32C, part.Checksum = b, nil, ""
			if withChecksum {
				input.ChecksumCRC32C = encodeChecksum(c.CRC32C)
				part.Checksum = checksumPrefix + *input.ChecksumCRC32C
			}
			out, err := s.client.UploadPart(ctx, input)
			if err == nil {
				part.ETag = aws.ToString(out.ETag)
			}
			return err
		})
	})
	if hasCode(err, "InvalidArgument") && strings.Contains(messageOf(err), "part number must be") {
		err = fmt.Errorf("%w: the server must allow 10000 parts (in Swift, set max_upload_part_num and max_manifest_segments): %w",
			blobs.ErrNoRoom, err)
	}
	if err != nil {
		return blobs.Part{}, fmt.Errorf("upload part %d of %s: %w", number, key, err)
	}
	return part, nil
}

// completeMultipart assembles exactly the given parts into the object. Retries are safe; see joinParts.
func (b *bucket) completeMultipart(ctx context.Context, key, id string, parts []blobs.Part) error {
	withChecksums := !b.noChecksums.Load()
	err := b.sendCompletion(ctx, key, id, parts, withChecksums)
	if withChecksums && hasCode(err, "MalformedXML") { // Swift ignores the checksums of parts, but rejects them in this list.
		if err := b.sendCompletion(ctx, key, id, parts, false); err != nil {
			return err
		}
		b.disableChecksums(err)
		return nil
	}
	if !rejectsGaps(err, parts) {
		return err
	}
	// The server has verified each part's checksum already. If it accepts a list without them, no copy is needed.
	if withChecksums && b.sendCompletion(ctx, key, id, parts, false) == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errPartGaps, err)
}

// errPartGaps means that the server rejects the gaps that an interrupted writer leaves in the part numbers (BLOB-6).
var errPartGaps = errors.New("the part numbers are not consecutive")

// rejectsGaps reports whether a completion may have failed because parts has gaps, which Amazon S3 forbids with checksums. Its
// API reference (CompletedPart) specifies InvalidPartOrder for that, and its user guide an internal error.
func rejectsGaps(err error, parts []blobs.Part) bool {
	hasGaps := len(parts) > 0 && int(parts[len(parts)-1].Number) > len(parts)
	return hasGaps && (hasCode(err, "InvalidPartOrder") || hasCode(err, "InternalError"))
}

func (b *bucket) sendCompletion(ctx context.Context, key, id string, parts []blobs.Part, withChecksums bool) error {
	full, err := b.fullKey(key)
	if err != nil {
		return err
	}
	list := make([]types.CompletedPart, len(parts))
	for n, p := range parts {
		list[n] = types.CompletedPart{PartNumber: aws.Int32(p.Number), ETag: aws.String(p.ETag)}
		if sum, ok := strings.CutPrefix(p.Checksum, checksumPrefix); ok && withChecksums {
			list[n].ChecksumCRC32C = &sum
		}
	}
	// Allow extra time, because some servers copy the data.
	return b.call(ctx, objstore.PartsSize(parts)/16, func(ctx context.Context) error {
		_, err := b.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket: &b.config.Bucket, Key: full, UploadId: &id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: list},
		})
		return err
	})
}
