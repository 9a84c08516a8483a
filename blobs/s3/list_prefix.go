package s3

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Holds reports whether any object, blob or not, exists under prefix within the root directory. It makes one small
// request.
func (s *Store) Holds(ctx context.Context, prefix string) (bool, error) {
	found := false
	err := s.call(ctx, 0, func(ctx context.Context) error {
		page, err := s.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{
			Bucket: &s.config.Bucket, Prefix: aws.String(s.prefix + prefix), MaxKeys: aws.Int32(1),
		})
		found = err == nil && len(page.Contents) > 0
		return err
	})
	if err != nil {
		return false, fmt.Errorf("look for %q: %w", prefix, err)
	}
	return found, nil
}
