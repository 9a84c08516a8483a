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
)

// bucket makes the calls to the server, for layers, small objects and backups alike. What waits in memory is not its
// concern.
type bucket struct {
	config Config
	prefix string
	client *s3.Client
	calls  chan struct{} // one in it for each call in flight
	// sumless is set once the server has refused the headers of checksums.
	sumless *atomic.Bool
	// even is set once the server has refused an upload whose parts differ in size.
	even       *atomic.Bool
	addressing *addressing
	// old: keys are those of a blobs.Old.
	old bool
}

// key answers a blob's key as the bucket has it, or that it is none.
func (b *bucket) key(key string) (*string, error) {
	valid := isBlob
	if b.old {
		valid = blobs.ValidateOldKey
	}
	if err := valid(key); err != nil {
		return nil, err
	}
	return aws.String(b.prefix + key), nil
}

// isBlob answers an error for a key that is no blob's.
func isBlob(key string) error {
	_, _, err := blobs.ParseKey(key)
	return err
}

// ours answers a key without the prefix, and whether it is one that is asked for.
func (b *bucket) ours(full *string, valid func(string) error) (string, bool) {
	key, found := strings.CutPrefix(aws.ToString(full), b.prefix)
	return key, found && valid(key) == nil
}

// list answers the objects whose keys are valid; others are passed over.
func (b *bucket) list(ctx context.Context, prefix, after string, valid func(string) error,
) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		input := &s3.ListObjectsV2Input{Bucket: &b.config.Bucket, Prefix: aws.String(b.prefix + prefix)}
		if after != "" {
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
				key, ours := b.ours(o.Key, valid)
				if ours && !yield(blobs.Object{Key: key, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified)}, nil) {
					return
				}
			}
		}
	}
}
