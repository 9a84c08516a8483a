// Package s3 keeps blobs in a bucket of an S3 server.
//
// It promises what blobs promises, as far as the server keeps what it
// acknowledged and is consistent (read after write, conditional writes). Its
// memory is bounded by Config.Memory, 32 KiB for each upload and what the HTTP
// client holds for each connection.
// It does not promise: conditional writes where the server lacks them (Objects
// then answer ErrUnsupported, or worse, a server may ignore the condition);
// ListMultiparts where the server lists none; more than one result when a
// store with SSE-KMS gives a repeated part another ETag, which fails that upload with ErrCorrupt.
//
// Many services speak S3 in dialects: plainly.go says how requests are made so that most understand them.
//
// # How bytes go
//
//	Write ─► slabs of a shared pool ─► parts, up to 4 at once ─► multipart upload
//	            │ under pressure                    ▲ (numbers from the ledger's base)
//	            └─► spilled to an object ───────────┘ read again when its part is complete
//	Close ─► what is left: a part if it is long enough, else a plain object, the tail
//	Finish ─► the tail as last part, Complete with the ledger's list, HEAD
//
// S3-1: a part's bytes are complete in memory or in objects of its attempt before
// its upload begins, so a slow client never holds a call to the store open.
// S3-2: slabs are held only by bytes that have come. When there is none for an upload, the
// longest idle one is spilled, else the one farthest from a complete part (pool.go).
// S3: keys are written once. What a call left behind that failed or was not
// heard of is garbage under the key of its attempt, or a part that the ledger does not list.
package s3

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Store implements blobs.Store and blobs.Objects.
type Store struct {
	bucket
	presign *s3.PresignClient
	web     *http.Client
	cut     cutter
	// gapless: the numbers of parts must follow each other.
	gapless bool
	pool    *pool
}

// Open makes a store; it reads certificates and credentials but asks the server
// nothing: Check does, so that a wrong endpoint, name, region or key is named at start.
func Open(ctx context.Context, c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	client, web, err := newClient(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open bucket %s: %w", c.Bucket, err)
	}
	addressing := newAddressing(c, client.Options().EndpointResolverV2)
	client = plainly(client, addressing)
	presign := s3.NewPresignClient(client, func(o *s3.PresignOptions) {
		if c.Keys != nil {
			o.Presigner = c.Keys // the SDK's own would sign on with a secret that was replaced
		}
	})
	s := &Store{
		bucket: bucket{
			config: c, prefix: c.prefix(), client: client, calls: make(chan struct{}, c.MaxCalls),
			sumless: new(atomic.Bool), even: new(atomic.Bool), addressing: addressing,
		},
		presign: presign, web: web,
		pool:    newPool(int(c.Memory / slabSize)),
		gapless: c.EqualParts && !wantsEqualParts(c.endpoint()),
	}
	if c.EqualParts || wantsEqualParts(c.endpoint()) {
		s.cut.equal = equalPart
	}
	s.sumless.Store(c.Checksums == "required" || wantsNoSums(c.endpoint()))
	return s, nil
}

// Check asks the bucket whether it is there and lets us in, and says what to
// mend. blobs.ErrUnavailable means that nobody answered: it may yet be well.
func (s *Store) Check(ctx context.Context) error {
	if err := s.checkBucket(ctx); err != nil {
		return fmt.Errorf("open bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

// Probe asks whether the server answers, by one small call that waits for no other and is not repeated: any
// answer of its own is a good one. It is what a blobs.Breaker asks.
func (s *Store) Probe(ctx context.Context) error {
	s.address(ctx)
	_, err := s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, once)
	if unexplained(err) {
		return nil // what it refuses is told by those who ask for it
	}
	if err = known(ctx, err); err != nil {
		return fmt.Errorf("probe bucket %s: %w", s.config.Bucket, err)
	}
	return nil
}

func (s *Store) checkBucket(ctx context.Context) error {
	var answer, first error
	err := s.call(ctx, 0, func(ctx context.Context) error {
		_, answer = s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, remember(&first))
		if unexplained(answer) {
			_, answer = s.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &s.config.Bucket, Prefix: &s.prefix, MaxKeys: aws.Int32(1)})
		}
		return answer
	})
	if first != nil && (errors.Is(err, errSlow) || errors.Is(context.Cause(ctx), context.DeadlineExceeded)) {
		err = fmt.Errorf("%w: %w%s", blobs.ErrUnavailable, first, mendOf(first)) // it says more than that the time was over
	}
	where := s.config.endpoint()
	if where == "" {
		where = "Amazon S3, region " + s.config.Region
	} else if strings.HasSuffix(strings.TrimRight(where, "/"), "/"+s.config.Bucket) { // as Cloudflare's dashboard shows it
		where += " (leave the bucket's name out of regionendpoint)"
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNoBucket):
		return fmt.Errorf("%s has no such bucket, create it first: %w", where, err)
	}
	if text := Refusal(err); text != "" {
		return fmt.Errorf("%s rejected the request, %s: %w", where, text, err)
	}
	return fmt.Errorf("connect to %s: %w", where, err)
}

// Close lets go of idle connections. All streams and writers must have ended.
func (s *Store) Close() error {
	s.web.CloseIdleConnections()
	return nil
}

// Boundary implements blobs.Store.
func (s *Store) Boundary(offset int64) int64 { return s.cut.boundary(offset) }

// Reserve implements blobs.Store.
func (s *Store) Reserve(p blobs.Progress, length int64) int32 { return s.cut.reserve(p, length) }

// Stat implements blobs.Store.
func (s *Store) Stat(ctx context.Context, key string) (int64, error) {
	full, err := s.key(key)
	if err != nil {
		return 0, fmt.Errorf("stat: %w", err)
	}
	var size int64
	err = s.call(ctx, 0, func(ctx context.Context) error {
		head, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.config.Bucket, Key: full})
		if err == nil {
			size = aws.ToInt64(head.ContentLength)
		}
		if !unexplained(err) {
			return err
		}
		out, words := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.config.Bucket, Key: full})
		if words != nil {
			return words
		}
		_ = out.Body.Close() // unread: it was only to hear why
		if !hasStatus(err, http.StatusNotFound) {
			return err
		}
		size = aws.ToInt64(out.ContentLength) // it came between the two
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, err)
	}
	return size, nil
}

// Open implements blobs.Store. The stream has no deadline but ctx's; it ends when no byte comes for Config.ReadTimeout.
func (s *Store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	r, err := s.open(ctx, key, offset, length)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, err)
	}
	return r, nil
}

// openSteady opens the first size bytes for the driver itself, which reads below all that reads on (blobs.Retry).
func (s *Store) openSteady(ctx context.Context, key string, size int64) (io.ReadCloser, error) {
	return blobs.Retry(s, repeats(s.config.Repeated)).Open(ctx, key, 0, size)
}

// repeats counts streams that are read on.
type repeats func()

func (r repeats) Repeated(string) {
	if r != nil {
		r()
	}
}

func (repeats) Refused(string) {}
func (repeats) Opened(bool)    {}

func (s *Store) open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	full, err := s.key(key)
	if err != nil {
		return nil, err
	}
	if offset < 0 {
		return nil, fmt.Errorf("offset %d: must be 0 or more", offset)
	}
	if length == 0 {
		return s.openNothing(ctx, key, offset, 0) // there is no Range of no bytes
	}
	streaming, cancel := context.WithCancelCause(ctx)
	var out *s3.GetObjectOutput
	var answer error
	err = s.call(ctx, 0, func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) }) // the deadline is for the answer only
		defer stop()
		out, answer = s.client.GetObject(streaming, &s3.GetObjectInput{
			Bucket: &s.config.Bucket, Key: full, Range: rangeOf(offset, length),
		})
		return answer
	})
	if err == nil {
		want := aws.ToInt64(out.ContentLength)
		if length > 0 {
			want = length
		}
		in := newStream(out.Body, want, s.config.ReadTimeout, cancel)
		if offset == 0 && isWhole(out, want) {
			in.sum = sumOf(out)
		}
		return in, nil
	}
	cancel(nil)
	if hasCode(answer, "InvalidRange") || hasStatus(answer, http.StatusRequestedRangeNotSatisfiable) {
		return s.openNothing(ctx, key, offset, max(length, 0))
	}
	return nil, err
}

// openNothing answers an empty stream at an offset that the object has, its end included.
func (s *Store) openNothing(ctx context.Context, key string, offset, want int64) (io.ReadCloser, error) {
	size, err := s.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	if offset > size {
		return nil, fmt.Errorf("offset %d is outside its %d bytes", offset, size)
	}
	return newStream(http.NoBody, want, s.config.ReadTimeout, func(error) {}), nil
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

// Presign implements blobs.Store; it asks nobody, once the bucket has answered.
func (s *Store) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	full, err := s.key(key)
	if err == nil && (lifetime < time.Second || lifetime > 7*24*time.Hour) {
		err = fmt.Errorf("lifetime %v: must be 1s to 7 days", lifetime)
	}
	if err != nil {
		return "", fmt.Errorf("presign: %w", err)
	}
	s.address(ctx)
	signed, err := s.presign.PresignGetObject(ctx, &s3.GetObjectInput{Bucket: &s.config.Bucket, Key: full}, s3.WithPresignExpires(lifetime))
	if err != nil {
		return "", fmt.Errorf("presign %s: %w", key, err)
	}
	return signed.URL, nil
}

// errSilent is the cause with which a stream ends that brings no bytes.
var errSilent = errors.New("timed out waiting for data")

// stream is the body of an answer; want counts down to its right end.
type stream struct {
	body io.ReadCloser
	// sum is the CRC-32C of all that comes, nil where it is not known; crc is that of what came.
	sum     *uint32
	crc     uint32
	want    int64
	silence time.Duration
	cancel  context.CancelCauseFunc
	timer   *time.Timer
}

func newStream(body io.ReadCloser, want int64, silence time.Duration, cancel context.CancelCauseFunc) *stream {
	timer := time.AfterFunc(silence, func() { cancel(errSilent) })
	timer.Stop()
	return &stream{body: body, want: want, silence: silence, cancel: cancel, timer: timer}
}

// Read waits for the store at most as long as silence allows; how long the caller takes between two reads does not count.
func (r *stream) Read(p []byte) (int, error) {
	if r.want == 0 {
		return r.end(p)
	}
	r.timer.Reset(r.silence)
	n, err := r.body.Read(p[:min(int64(len(p)), r.want)])
	quick := r.timer.Stop()
	r.want -= int64(n)
	if r.sum != nil {
		r.crc = crc32.Update(r.crc, castagnoli, p[:n])
	}
	switch {
	case errors.Is(err, io.EOF) && r.want > 0:
		err = io.ErrUnexpectedEOF
	case errors.Is(err, io.EOF):
		err = nil // the next Read answers it, when nothing is left
	case err != nil && !quick:
		err = fmt.Errorf("%w: %w: %w", blobs.ErrUnavailable, errSilent, io.ErrUnexpectedEOF)
	}
	return n, err
}

// end reads on to the end of the body, and says there whether the bytes were those that were stored: all of them were
// handed out, so that who reads again can tell damage on the way from damage in the store.
func (r *stream) end(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	r.timer.Reset(r.silence)
	defer r.timer.Stop()
	n, err := r.body.Read(p[:1])
	if n > 0 {
		return 0, fmt.Errorf("%w: more bytes than were requested", blobs.ErrCorrupt)
	}
	if errors.Is(err, io.EOF) && r.sum != nil && *r.sum != r.crc {
		return 0, wrongSum(r.crc, *r.sum)
	}
	return 0, err
}

func (r *stream) Close() error {
	r.timer.Stop()
	r.cancel(nil)
	return r.body.Close()
}
