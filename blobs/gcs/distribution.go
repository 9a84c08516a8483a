package gcs

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

const (
	// rewriteStep is how many bytes one request copies between locations or storage classes, and rewriteTime is the time
	// that it may take. Other copies take one request.
	rewriteStep = 256 << 20
	rewriteTime = time.Minute
	// spareRewrites is the number of requests that a copy may need beyond one for each step.
	spareRewrites = 100
)

// Old implements blobs.Old for the bucket of a Distribution registry. Distribution's gcs and s3 drivers use the same names.
type Old struct {
	*s3.Old
	s *Store
}

// Old returns a view of Distribution's data in the same bucket and root directory. It is valid until s is closed.
func (s *Store) Old() *Old { return &Old{s.layers.Old(), s} }

// Presign implements blobs.Source.
func (o *Old) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return o.s.presign(ctx, key, lifetime, blobs.ValidateOldKey)
}

// Delete implements blobs.Old.
func (o *Old) Delete(ctx context.Context, keys ...string) error {
	return o.s.deleteAll(ctx, keys, blobs.ValidateOldKey)
}

// Copy performs a server-side copy of an object of size bytes to the first key of the attempt to, verifies the size, and
// returns the new key. The credentials of s must allow reading from. Copy returns blobs.ErrUnsupported if from is at
// another endpoint.
func (s *Store) Copy(ctx context.Context, from *Old, key string, size int64, to blobs.Name) (string, error) {
	if err := s.rewrite(ctx, from.s, key, size, to); err != nil {
		return "", fmt.Errorf("copy %s: %w", key, err)
	}
	return to.Key(0), nil
}

// rewrite uses https://cloud.google.com/storage/docs/json_api/v1/objects/rewrite, because the XML API cannot copy in parts.
func (s *Store) rewrite(ctx context.Context, from *Store, key string, size int64, to blobs.Name) error {
	if from.config.endpoint() != s.config.endpoint() {
		return fmt.Errorf("it is at another endpoint: %w", blobs.ErrUnsupported)
	}
	if err := blobs.ValidateOldKey(key); err != nil {
		return err
	}
	if err := to.Validate(); err != nil {
		return err
	}
	url := fmt.Sprintf("%s/rewriteTo/b/%s/o/%s?maxBytesRewrittenPerCall=%d",
		from.objectURL(key), s.config.Bucket, escape(s.config.prefix()+to.Key(0)), rewriteStep)
	resume := ""
	for range size/rewriteStep + spareRewrites {
		resp, err := s.do(ctx, request{method: http.MethodPost, url: url + resume, extraTime: rewriteTime})
		if status := statusOf(err); resume != "" && (status == http.StatusConflict || status == http.StatusGone) {
			resume = "" // the token has expired, or the response to its last use was lost
			continue
		}
		if err != nil {
			return err
		}
		var result struct {
			Done         bool
			RewriteToken string
			Resource     struct {
				Size int64 `json:"size,string"`
			}
		}
		switch err := resp.decode(&result); {
		case err != nil:
			return err
		case result.Done && result.Resource.Size != size:
			return fmt.Errorf("the copy has %d bytes, the metadata records %d: %w", result.Resource.Size, size, blobs.ErrCorrupt)
		case result.Done:
			return nil
		}
		resume = "&rewriteToken=" + escape(result.RewriteToken)
	}
	return fmt.Errorf("%w: the copy does not end", blobs.ErrUnavailable)
}
