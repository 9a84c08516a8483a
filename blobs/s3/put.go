package s3

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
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
func (b *bucket) put(
	ctx context.Context, in *s3.PutObjectInput, body io.ReadSeeker, crc uint32, options ...func(*s3.Options),
) (etag string, err error) {
	in.Bucket, in.Metadata = &b.config.Bucket, checksumMetadata(crc)
	in.ServerSideEncryption, in.SSEKMSKeyId = b.encryption()
	err = b.withChecksumFallback(func(withChecksum bool) error {
		if _, err := body.Seek(0, io.SeekStart); err != nil {
			return err
		}
		in.Body, in.ChecksumCRC32C = body, nil
		if withChecksum {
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
func (s *Store) putPiece(ctx context.Context, key string, c objstore.Content) (blobs.Piece, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return blobs.Piece{}, err
	}
	err = s.send(ctx, c, func(ctx context.Context, b *objstore.Body) error {
		_, err := s.put(ctx, &s3.PutObjectInput{
			Key: full, ContentLength: aws.Int64(c.Size), StorageClass: types.StorageClass(s.config.StorageClass),
		}, b, c.CRC32C)
		return err
	})
	if err != nil {
		return blobs.Piece{}, fmt.Errorf("put %s: %w", key, err)
	}
	return blobs.Piece{Key: key, Size: c.Size, CRC32C: c.CRC32C}, nil
}
