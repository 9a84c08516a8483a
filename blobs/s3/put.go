package s3

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// checksumPrefix is the prefix of Part.Checksum.
const checksumPrefix = "crc32c:"

// encodeChecksum returns a CRC-32C in S3's encoding.
func encodeChecksum(crc uint32) *string {
	return aws.String(base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc)))
}

// encryption returns the request fields that select SSE-S3 or SSE-KMS.
func (b *bucket) encryption() (types.ServerSideEncryption, *string) {
	switch {
	case !b.config.Encrypt:
		return "", nil
	case b.config.KeyID == "":
		return types.ServerSideEncryptionAes256, nil
	}
	return types.ServerSideEncryptionAwsKms, &b.config.KeyID
}

// put stores body in one request and fills in the bucket, checksum and encryption fields. It uploads all objects that are
// not multipart.
func (b *bucket) put(ctx context.Context, in *s3.PutObjectInput, body io.ReadSeeker, crc uint32, options ...func(*s3.Options)) (etag string, err error) {
	in.Bucket, in.Metadata = &b.config.Bucket, checksumMetadata(crc)
	in.ServerSideEncryption, in.SSEKMSKeyId = b.encryption()
	err = b.withChecksumFallback(func(withChecksum bool) error {
		if _, err := body.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if in.Body, in.ChecksumCRC32C = body, nil; withChecksum {
			in.ChecksumCRC32C = encodeChecksum(crc)
		}
		out, err := b.client.PutObject(ctx, in, options...)
		if err == nil {
			etag = aws.ToString(out.ETag)
		}
		return err
	})
	return etag, err
}

// putPiece stores c under key and returns the piece. Retries are safe because only this attempt uses the key (BLOB-6).
func (s *Store) putPiece(ctx context.Context, key string, c content) (blobs.Piece, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return blobs.Piece{}, err
	}
	err = s.send(ctx, c, func(ctx context.Context, b *body) error {
		_, err := s.put(ctx, &s3.PutObjectInput{
			Key: full, ContentLength: aws.Int64(c.size), StorageClass: types.StorageClass(s.config.StorageClass),
		}, b, c.crc)
		return err
	})
	if err != nil {
		return blobs.Piece{}, fmt.Errorf("put %s: %w", key, err)
	}
	return blobs.Piece{Key: key, Size: c.size, CRC32C: c.crc}, nil
}

// send makes a call with c as its body. An error from reading the body takes precedence, because it may show that a tail
// is missing. If a spilled object fails verification, the call is retried, because the object may have been corrupted in
// transit.
func (s *Store) send(ctx context.Context, c content, fn func(context.Context, *body) error) error {
	for reads := 1; ; reads++ {
		err := s.call(ctx, c.size, func(ctx context.Context) error {
			b := s.newBody(ctx, c)
			defer func() { _ = b.Close() }() // never fails
			err := fn(ctx, b)
			if err != nil && b.err != nil {
				return b.err
			}
			return err
		})
		if reads == maxCorruptReads || len(c.spilled) == 0 || !errors.Is(err, blobs.ErrCorrupt) {
			return err
		}
	}
}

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
			if input.ChecksumAlgorithm = ""; withChecksum {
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
func (s *Store) uploadPart(ctx context.Context, key, id string, number int32, c content) (blobs.Part, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return blobs.Part{}, err
	}
	part := blobs.Part{Number: number, Size: c.size}
	input := &s3.UploadPartInput{Bucket: &s.config.Bucket, Key: full, UploadId: &id, PartNumber: &number, ContentLength: aws.Int64(c.size)}
	err = s.send(ctx, c, func(ctx context.Context, b *body) error {
		return s.withChecksumFallback(func(withChecksum bool) error {
			if _, err := b.Seek(0, io.SeekStart); err != nil {
				return err
			}
			if input.Body, input.ChecksumCRC32C, part.Checksum = b, nil, ""; withChecksum {
				input.ChecksumCRC32C = encodeChecksum(c.crc)
				part.Checksum = checksumPrefix + *input.ChecksumCRC32C
			}
			out, err := s.client.UploadPart(ctx, input)
			if err == nil {
				part.ETag = aws.ToString(out.ETag)
			}
			return err
		})
	})
	if err != nil {
		return blobs.Part{}, fmt.Errorf("upload part %d of %s: %w", number, key, err)
	}
	return part, nil
}

// completeMultipart assembles exactly the given parts into the object. Retries are safe; see joinParts.
func (b *bucket) completeMultipart(ctx context.Context, key, id string, parts []blobs.Part) error {
	full, err := b.fullKey(key)
	if err != nil {
		return err
	}
	list := make([]types.CompletedPart, len(parts))
	for n, p := range parts {
		list[n] = types.CompletedPart{PartNumber: aws.Int32(p.Number), ETag: aws.String(p.ETag)}
		if sum, ok := strings.CutPrefix(p.Checksum, checksumPrefix); ok && !b.noChecksums.Load() {
			list[n].ChecksumCRC32C = &sum
		}
	}
	return b.call(ctx, partsSize(parts)/16, func(ctx context.Context) error { // allow extra time, because some servers copy the data
		_, err := b.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket: &b.config.Bucket, Key: full, UploadId: &id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: list},
		})
		return err
	})
}
