package s3

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// bucket sends the S3 requests for layers, small objects and backups. It does no buffering.
type bucket struct {
	config Config
	prefix string
	client *s3.Client
	calls  objstore.Slots // holds a token for each call in flight
	// noChecksums is set if the server does not accept checksum headers.
	noChecksums *atomic.Bool
	// noIfNoneMatch is set once the server has rejected that header, and accepted the write without it.
	noIfNoneMatch *atomic.Bool
	// needsEvenParts is set once the server has rejected an upload whose parts differ in size.
	needsEvenParts *atomic.Bool
	// versioned is set once a replica has been seen to have versioning, which a bucket never loses.
	versioned *atomic.Bool
	// replica is the current value of Config.Replica.
	replica *atomic.Bool
	// versionsPerPage replaces versionPage in tests.
	versionsPerPage int32
	addressing      *addressing
	// old is true if keys are those of a blobs.Old.
	old bool
}

// fullKey validates key and returns it with the root directory prepended.
func (b *bucket) fullKey(key string) (*string, error) {
	validate := validateBlobKey
	if b.old {
		validate = blobs.ValidateOldKey
	}
	if err := validate(key); err != nil {
		return nil, err
	}
	return aws.String(b.prefix + key), nil
}

// validateBlobKey returns an error if key is not the key of a blob.
func validateBlobKey(key string) error {
	_, _, err := blobs.ParseKey(key)
	return err
}

// relativeKey strips the root directory from full, and reports whether the result passes valid.
func (b *bucket) relativeKey(full *string, valid func(string) error) (string, bool) {
	key, found := strings.CutPrefix(aws.ToString(full), b.prefix)
	return key, found && valid(key) == nil
}

// list yields the objects whose keys pass valid, and skips all others.
func (b *bucket) list(ctx context.Context, prefix, after string, valid func(string) error,
) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		input := &s3.ListObjectsV2Input{Bucket: &b.config.Bucket, Prefix: aws.String(b.prefix + prefix)}
		if after != "" && after >= prefix { // SeaweedFS ignores the prefix if the start is before it.
			input.StartAfter = aws.String(b.prefix + after)
		}
		for pages := s3.NewListObjectsV2Paginator(b.client, input); pages.HasMorePages(); {
			var page *s3.ListObjectsV2Output
			err := b.call(ctx, 0, func(ctx context.Context) (err error) {
				page, err = pages.NextPage(ctx)
				return err
			})
			if err != nil {
				yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, err))
				return
			}
			for _, o := range page.Contents {
				key, ok := b.relativeKey(o.Key, valid)
				if ok && strings.HasPrefix(key, prefix) &&
					!yield(blobs.Object{Key: key, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified)}, nil) {
					return
				}
			}
		}
	}
}
