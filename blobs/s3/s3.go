// Package s3 implements blobs.Store for Amazon S3 and compatible servers. Requests use only widely supported features;
// see compat.go.
//
// # Guarantees
//
// The guarantees of package blobs hold if the server keeps what it acknowledges and provides read-after-write consistency
// and conditional writes. Memory use is limited to Config.Memory, plus 32 KiB per upload and the HTTP client's buffers
// for each connection. In addition:
//
//   - S3-1: A part is complete, in memory or in objects of its attempt, before its upload starts. A slow client therefore
//     never holds a request to the store open.
//   - S3-2: Slabs (pooled buffers) are allocated only for bytes that have arrived. When none is free, the longest-idle
//     upload is spilled to an object, or else the upload that is farthest from a complete part.
//   - S3-3: Keys are written once. A request that fails or loses its response leaves only garbage under its attempt's
//     key, or a part that the metadata store does not list.
//   - S3-4: With Config.Replica, a delete marker does not hide a layer from Open and Stat. Delete creates no delete
//     markers: it deletes the versions of a key, and skips the locked ones without an error.
//
// # Non-guarantees
//
//   - Conditional writes depend on the server. Without them, PutIfMatch returns ErrUnsupported or ignores its condition,
//     and PutIfAbsent and Archive.Put overwrite an existing object. Package owner tests for that.
//   - ListMultiparts yields nothing on servers that do not list multipart uploads.
//   - With SSE-KMS, a retried part may get a different ETag, which fails the upload with ErrCorrupt.
//
// # Data flow
//
//	Write ─► slabs of a shared pool ─► parts, up to 4 at once ─► multipart upload
//	            │ pool exhausted                    ▲ (numbered from Attempt.PartBase)
//	            └─► spilled to an object ───────────┘ read back when the part is complete
//	Close ─► remaining bytes: a part if long enough, otherwise a plain object (a piece of the tail)
//	Finish ─► upload the tail as the last part, complete with the recorded parts, check the size
package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// Store implements blobs.Store and blobs.Objects.
type Store struct {
	bucket
	presign    *s3.PresignClient
	httpClient *http.Client
	layout     objstore.Layout
	// gapless is true if part numbers must be consecutive.
	gapless bool
	pool    *objstore.Pool
}

// Open returns a Store. It loads certificates and credentials but does not contact the server. Call Check to detect a
// wrong endpoint, bucket, region or key at startup.
func Open(ctx context.Context, c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	client, httpClient, err := newClient(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open bucket %s: %w", c.Bucket, err)
	}
	addressing := newAddressing(c, client.Options().EndpointResolverV2)
	client = withCompatibility(client, addressing)
	presign := s3.NewPresignClient(client, func(o *s3.PresignOptions) {
		if c.Keys != nil {
			o.Presigner = c.Keys // the SDK's presigner would keep using a replaced secret
		}
	})
	s := &Store{
		bucket: bucket{
			config: c, prefix: c.prefix(), client: client, calls: make(objstore.Slots, c.MaxCalls),
			noChecksums: new(atomic.Bool), noIfNoneMatch: new(atomic.Bool),
			needsEvenParts: new(atomic.Bool), versioned: new(atomic.Bool), replica: new(atomic.Bool), addressing: addressing,
		},
		presign: presign, httpClient: httpClient,
		pool:    objstore.NewPool(int(c.Memory / objstore.SlabSize)),
		gapless: c.EqualParts && !wantsEqualParts(c.endpoint()),
	}
	if c.EqualParts || wantsEqualParts(c.endpoint()) {
		s.layout.Equal = objstore.EqualPart
	}
	s.replica.Store(c.Replica)
	s.noChecksums.Store(c.Checksums == "required" || wantsNoChecksums(c.endpoint()))
	return s, nil
}

// Check verifies that the bucket exists and is accessible. Its error says what to fix. blobs.ErrUnavailable means that
// the server did not respond, so the configuration may still be correct.
func (s *Store) Check(ctx context.Context) error {
	if err := s.checkBucket(ctx); err != nil {
		return fmt.Errorf("open bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

// Probe checks whether the server responds, for use by a blobs.Breaker. It sends one small request that bypasses the
// concurrency limit and is not retried. A rejection by the server counts as a response.
func (s *Store) Probe(ctx context.Context) error {
	s.detectAddressing(ctx)
	_, err := s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, noRetries)
	if isAmbiguousHeadError(err) {
		return nil // the server is up; real requests will report the rejection
	}
	if err = translateError(ctx, err); err != nil {
		return fmt.Errorf("probe bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

func (s *Store) checkBucket(ctx context.Context) error {
	var sdkErr, first error
	err := s.call(ctx, 0, func(ctx context.Context) error {
		_, sdkErr = s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, recordFirstError(&first))
		if isAmbiguousHeadError(sdkErr) {
			in := &s3.ListObjectsV2Input{Bucket: &s.config.Bucket, Prefix: &s.prefix, MaxKeys: aws.Int32(1)}
			_, sdkErr = s.client.ListObjectsV2(ctx, in)
		}
		return sdkErr
	})
	if first != nil && (errors.Is(err, errCallTimeout) || errors.Is(context.Cause(ctx), context.DeadlineExceeded)) {
		err = fmt.Errorf("%w: %w%s", blobs.ErrUnavailable, first, connectionHint(first)) // more informative than the timeout
	}
	endpoint := s.config.endpoint()
	if endpoint == "" {
		endpoint = "Amazon S3, region " + s.config.Region
	} else if strings.HasSuffix(strings.TrimRight(endpoint, "/"), "/"+s.config.Bucket) { // Cloudflare's dashboard shows the URL this way
		endpoint += " (leave the bucket's name out of regionendpoint)"
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNoBucket):
		return fmt.Errorf("%s has no such bucket, create it first: %w", endpoint, err)
	}
	if text := Refusal(err); text != "" {
		return fmt.Errorf("%s rejected the request, %s: %w", endpoint, text, err)
	}
	return fmt.Errorf("connect to %s: %w", endpoint, err)
}

// Close closes idle connections. All streams and writers must have ended.
func (s *Store) Close() error {
	s.httpClient.CloseIdleConnections()
	return nil
}

// Boundary implements blobs.Store.
func (s *Store) Boundary(offset int64) int64 { return s.layout.Boundary(offset) }

// Reserve implements blobs.Store.
func (s *Store) Reserve(p blobs.Progress, length int64) int32 { return s.layout.Reserve(p, length) }

// Stat implements blobs.Store.
func (s *Store) Stat(ctx context.Context, key string) (int64, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return 0, fmt.Errorf("stat: %w", err)
	}
	var size int64
	err = s.call(ctx, 0, func(ctx context.Context) error {
		head, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.config.Bucket, Key: full})
		if err == nil {
			size = aws.ToInt64(head.ContentLength)
		}
		if !isAmbiguousHeadError(err) {
			return err
		}
		out, getErr := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.config.Bucket, Key: full})
		if getErr != nil {
			return getErr
		}
		_ = out.Body.Close() // the GET was needed only for its error
		if !hasStatus(err, http.StatusNotFound) {
			return err
		}
		size = aws.ToInt64(out.ContentLength) // the object was created between the two requests
		return nil
	})
	if errors.Is(err, blobs.ErrNotFound) {
		var hidden version
		hidden, err = s.findHidden(ctx, *full, err)
		size = hidden.size
	}
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, err)
	}
	return size, nil
}

// Open implements blobs.Store. The stream has no deadline other than that of ctx, but fails if a read waits longer than
// Config.ReadTimeout.
func (s *Store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	r, err := s.open(ctx, key, nil, offset, length)
	if errors.Is(err, blobs.ErrNotFound) {
		var hidden version
		if hidden, err = s.findHidden(ctx, s.prefix+key, err); err == nil {
			r, err = s.open(ctx, key, &hidden.id, offset, length)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, err)
	}
	return r, nil
}

// open opens the given version of key, or the current version if versionID is nil.
func (s *Store) open(ctx context.Context, key string, versionID *string, offset, length int64) (io.ReadCloser, error) {
	full, err := s.fullKey(key)
	if err != nil {
		return nil, err
	}
	if offset < 0 {
		return nil, fmt.Errorf("offset %d: must be 0 or more", offset)
	}
	if length == 0 {
		return s.openEmpty(ctx, key, offset, 0) // a Range header cannot express zero bytes
	}
	streamCtx, cancel := context.WithCancelCause(ctx)
	var out *s3.GetObjectOutput
	var sdkErr error
	err = s.call(ctx, 0, func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) }) // the deadline applies only to the response headers
		defer stop()
		out, sdkErr = s.client.GetObject(streamCtx, &s3.GetObjectInput{
			Bucket: &s.config.Bucket, Key: full, VersionId: versionID, Range: rangeOf(offset, length),
		})
		return sdkErr
	})
	if err == nil {
		want := aws.ToInt64(out.ContentLength)
		if length > 0 {
			want = length
		}
		var sum *uint32
		if offset == 0 && isWhole(out, want) {
			sum = storedChecksum(out)
		}
		return objstore.NewStream(out.Body, want, sum, s.config.ReadTimeout, cancel), nil
	}
	cancel(nil)
	if hasCode(sdkErr, "InvalidRange") || hasStatus(sdkErr, http.StatusRequestedRangeNotSatisfiable) {
		return s.openEmpty(ctx, key, offset, max(length, 0))
	}
	return nil, err
}

// openEmpty returns a stream with no data, or an error if offset is beyond the end of the object. If want is positive,
// reading fails with io.ErrUnexpectedEOF.
func (s *Store) openEmpty(ctx context.Context, key string, offset, want int64) (io.ReadCloser, error) {
	size, err := s.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	if offset > size {
		return nil, fmt.Errorf("offset %d is outside its %d bytes", offset, size)
	}
	return objstore.NewStream(http.NoBody, want, nil, s.config.ReadTimeout, func(error) {}), nil
}

func rangeOf(offset, length int64) *string {
	switch {
	case length >= 0:
		return aws.String(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	case offset > 0:
		return aws.String(fmt.Sprintf("bytes=%d-", offset))
	}
	return nil
}

// Presign implements blobs.Store. It does not contact the server once the addressing style is known.
func (s *Store) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	full, err := s.fullKey(key)
	if err == nil && (lifetime < time.Second || lifetime > 7*24*time.Hour) {
		err = fmt.Errorf("lifetime %v: must be 1s to 7 days", lifetime)
	}
	if err != nil {
		return "", fmt.Errorf("presign: %w", err)
	}
	if s.replica.Load() { // A client cannot read behind a delete marker.
		err := s.call(ctx, 0, func(ctx context.Context) error {
			_, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.config.Bucket, Key: full})
			return err
		})
		if err != nil {
			return "", fmt.Errorf("presign %s: %w: %w", key, blobs.ErrUnsupported, err)
		}
	}
	s.detectAddressing(ctx)
	signed, err := s.presign.PresignGetObject(ctx, &s3.GetObjectInput{Bucket: &s.config.Bucket, Key: full}, s3.WithPresignExpires(lifetime))
	if err != nil {
		return "", fmt.Errorf("presign %s: %w", key, err)
	}
	return signed.URL, nil
}
