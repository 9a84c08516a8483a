package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// Tencent COS and Alibaba OSS have these headers instead of If-None-Match. Other servers ignore them.
const cosForbidOverwrite, ossForbidOverwrite = "X-Cos-Forbid-Overwrite", "X-Oss-Forbid-Overwrite"

// create writes an object unless it exists. If the server rejects If-None-Match, it sends only the vendors' headers.
// The server may ignore those, like any other condition: package owner tests whether it does.
func (b *bucket) create(ctx context.Context, in *s3.PutObjectInput, body []byte) (etag string, err error) {
	cond := condition{absent: true, errFailed: blobs.ErrExists}
	if !b.noIfNoneMatch.Load() || b.kindOf(version{key: *in.Key}) == mutableObject { // A marker is worth another try.
		if etag, err = b.putIf(ctx, in, body, cond); !errors.Is(err, blobs.ErrUnsupported) {
			return etag, err
		}
	}
	cond.vendorsOnly = true
	if etag, err = b.putIf(ctx, in, body, cond); err == nil || errors.Is(err, blobs.ErrExists) {
		b.noIfNoneMatch.Store(true)
	}
	return etag, err
}

// apply adds the condition to a request, and returns the option for the headers that the SDK lacks.
func (c condition) apply(in *s3.PutObjectInput) func(*s3.Options) {
	var headers []string
	in.IfNoneMatch, in.IfMatch = nil, nil
	switch {
	case !c.absent:
		in.IfMatch = &c.etag
	case c.vendorsOnly:
		headers = []string{cosForbidOverwrite, ossForbidOverwrite}
	default:
		in.IfNoneMatch, headers = aws.String("*"), []string{cosForbidOverwrite}
	}
	return func(o *s3.Options) {
		for _, name := range headers {
			o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue(name, "true"))
		}
	}
}

// isOverwriteForbidden reports whether a vendor's header made the server reject a write.
func isOverwriteForbidden(err error) bool {
	return hasCode(err, "FileAlreadyExists") || hasCode(err, "ObjectAlreadyExists")
}

// Overwrite writes an object of blobs.Objects without a condition. It does not retry, so that the write cannot be repeated
// after a later one.
func (s *Store) Overwrite(ctx context.Context, name string, body []byte) error {
	err := blobs.ValidateObject(name, body)
	if err == nil {
		err = s.call(ctx, int64(len(body)), func(ctx context.Context) error {
			_, err := s.put(ctx, s.objectInput(name), bytes.NewReader(body), objstore.Checksum(body), noRetries)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("put %s: %w", name, err)
	}
	return nil
}
