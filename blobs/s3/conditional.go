package s3

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

const (
	// maxConditionalTries limits the tries of a conditional put that is rejected without effect, either because it
	// conflicts with a concurrent put or because the server allows only one write per key per second (Cloudflare R2).
	maxConditionalTries = 5
	// sameKeyPause is the delay before writing the key again on such a server. Up to half as much is added as jitter.
	sameKeyPause = time.Second
)

// condition is the precondition of a put.
type condition struct {
	// vendorsOnly omits If-None-Match from the condition absent.
	absent, vendorsOnly bool
	etag                string
	// errFailed is returned if the precondition does not hold.
	errFailed error
}

// putIf stores a small object if the condition holds, and returns its ETag. It does not retry after a lost response,
// because the first try may have succeeded and would make the retry fail. It then returns ErrUnavailable, and the caller
// can read the object to learn the outcome.
func (b *bucket) putIf(ctx context.Context, in *s3.PutObjectInput, body []byte, cond condition) (etag string, err error) {
	headers := cond.apply(in)
	for round := 1; ; round++ {
		err = b.call(ctx, int64(len(body)), func(ctx context.Context) (err error) {
			etag, err = b.put(ctx, in, bytes.NewReader(body), objstore.Checksum(body), noRetries, headers)
			return err
		})
		if isOverwriteForbidden(err) {
			return "", cond.errFailed
		}
		if round == maxConditionalTries || (!hasStatus(err, http.StatusConflict) && (!isThrottled(err) || !pauseBeforeRewrite(ctx))) {
			break
		}
	}
	if hasStatus(err, http.StatusPreconditionFailed) {
		err = cond.errFailed
	}
	return etag, err
}

// putIfAbsent creates an object, or returns blobs.ErrExists. versitygw evaluates conditions against the version behind a
// delete marker, so a replica retries the put on the condition that this version is still the newest.
func (b *bucket) putIfAbsent(ctx context.Context, in *s3.PutObjectInput, body []byte) (string, error) {
	etag, err := b.create(ctx, in, body)
	if !errors.Is(err, blobs.ErrExists) {
		return etag, err
	}
	hidden, err := b.findHidden(ctx, *in.Key, err)
	if err != nil {
		return "", err
	}
	return b.putIf(ctx, in, body, condition{etag: hidden.etag, errFailed: blobs.ErrExists})
}

// isThrottled reports whether the server rejected a write because it followed another too quickly.
func isThrottled(err error) bool {
	return hasStatus(err, http.StatusTooManyRequests) || hasCode(err, "SlowDown")
}

// pauseBeforeRewrite waits before a key is written again. It returns false if ctx is done first.
func pauseBeforeRewrite(ctx context.Context) bool {
	t := time.NewTimer(sameKeyPause + rand.N(sameKeyPause/2))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// putIfMatch replaces an object if its ETag matches. Ceph RGW and DigitalOcean Spaces return quoted ETags but match only
// unquoted ones, so a failed put, which had no effect, is retried without the quotes. If the version really has changed,
// both forms fail.
func (b *bucket) putIfMatch(ctx context.Context, in *s3.PutObjectInput, body []byte, etag string) (string, error) {
	version, err := b.putIf(ctx, in, body, condition{etag: etag, errFailed: blobs.ErrChanged})
	bare := strings.Trim(strings.TrimPrefix(etag, "W/"), `"`)
	if !errors.Is(err, blobs.ErrChanged) || bare == etag || bare == "" {
		return version, err
	}
	version, retryErr := b.putIf(ctx, in, body, condition{etag: bare, errFailed: blobs.ErrChanged})
	if retryErr == nil || errors.Is(retryErr, blobs.ErrUnavailable) {
		return version, retryErr
	}
	return "", err
}
