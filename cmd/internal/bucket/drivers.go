package bucket

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

func openS3(ctx context.Context, c Config) (*Bucket, error) {
	keys, err := s3.NewKeys(ctx, c.S3)
	if err != nil {
		return nil, err
	}
	c.S3.Keys, c.S3.Repeated = keys, c.Repeated
	s, err := s3.Open(ctx, c.S3)
	if err != nil {
		return nil, err
	}
	b := OfS3(s)
	b.setCredentials = func(ctx context.Context, c Config) error { return keys.Renew(ctx, c.S3) }
	return b, nil
}

// OfS3 returns the Bucket for a store that is already open. Its credentials cannot be renewed.
func OfS3(s *s3.Store) *Bucket {
	return &Bucket{
		Driver:    s,
		Archive:   s.Archive(),
		Old:       s.Old(),
		Versioned: s,
		Copy:      withinService(s.Copy),
		Refusal:   s3.Refusal,
		Denied:    s3.Denied,
	}
}

func openAzure(ctx context.Context, c Config) (*Bucket, error) {
	c.Azure.Repeated = c.Repeated
	s, err := azure.Open(ctx, c.Azure)
	if err != nil {
		return nil, err
	}
	return &Bucket{
		Driver: s, Archive: s.Archive(), Old: s.Old(), Refusal: azure.Refusal, Denied: azure.Denied, HidesRules: true,
		setCredentials: func(ctx context.Context, c Config) error { return s.Renew(ctx, c.Azure) },
	}, nil
}

func openGCS(ctx context.Context, c Config) (*Bucket, error) {
	c.GCS.Repeated = c.Repeated
	s, err := gcs.Open(ctx, c.GCS)
	if err != nil {
		return nil, err
	}
	return &Bucket{
		Driver: s, Archive: s.Archive(), Old: s.Old(), Copy: withinService(s.Copy), Refusal: gcs.Refusal, Denied: gcs.Denied,
		setCredentials: func(ctx context.Context, c Config) error { return s.Renew(ctx, c.GCS) },
	}, nil
}

// withinService adapts a driver's Copy method, which accepts only a source of the same driver.
func withinService[T Old](
	copyFrom func(context.Context, T, string, int64, blobs.Name) (string, error),
) func(context.Context, Old, string, int64, blobs.Name) (string, error) {
	return func(ctx context.Context, from Old, key string, size int64, to blobs.Name) (string, error) {
		source, ok := from.(T)
		if !ok {
			return "", fmt.Errorf("copy %s: it is at another service: %w", key, blobs.ErrUnsupported)
		}
		return copyFrom(ctx, source, key, size, to)
	}
}
