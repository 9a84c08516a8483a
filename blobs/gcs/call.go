package gcs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

const (
	// maxMetadata limits a response that is not the content of an object, in bytes.
	maxMetadata = 1 << 20
	// firstBackoff and maxBackoff limit the delay before a retry, which doubles with each try.
	firstBackoff, maxBackoff = 100 * time.Millisecond, 3 * time.Second
	// maxThrottledTries limits the tries of a request that gets 409 or 429, which writers of one object cause each other.
	maxThrottledTries = 8
)

var errCallTimeout = fmt.Errorf("%w: Cloud Storage did not respond in time", blobs.ErrUnavailable)

// request is a request that package s3 does not make.
type request struct {
	method, url, contentType string
	body                     []byte
	// download is the size limit of the object that the response contains, in bytes. It is 0 for other responses.
	download int64
	// extraTime is added to the timeout.
	extraTime time.Duration
}

type response struct {
	header http.Header
	body   []byte
}

func (r response) decode(into any) error {
	if err := json.Unmarshal(r.body, into); err != nil {
		return fmt.Errorf("%w: the response did not come from Cloud Storage, check endpoint and proxy: %w", blobs.ErrUnavailable, err)
	}
	return nil
}

func (s *Store) bucketURL() string { return s.config.endpoint() + "/storage/v1/b/" + s.config.Bucket }

// objectURL returns the JSON API's URL of key within the root directory.
func (s *Store) objectURL(key string) string {
	return s.bucketURL() + "/o/" + escape(s.config.prefix()+key)
}

// do sends r and retries it as https://cloud.google.com/storage/docs/retry-strategy describes: after 408, 429, 5xx and
// connection errors, with exponential backoff and jitter. r must be idempotent or have a precondition. If the precondition
// fails after a try whose outcome is unknown, that try may be the cause, and do returns its error (GCS-2).
func (s *Store) do(ctx context.Context, r request) (response, error) {
	ctx, cancel := objstore.WithTimeout(ctx, s.config.CallTimeout+r.extraTime, int64(len(r.body))+r.download, errCallTimeout)
	defer cancel()
	var uncertain error
	for try := 1; ; try++ {
		resp, err := s.send(ctx, r)
		delay, tries := min(firstBackoff<<(try-1), maxBackoff), s.config.MaxAttempts
		switch status := statusOf(err); {
		case err == nil:
			return resp, nil
		case ctx.Err() != nil:
			return resp, interrupted(ctx, uncertain, err)
		case status == http.StatusPreconditionFailed && uncertain != nil:
			return resp, uncertain
		case status == http.StatusTooManyRequests || status == http.StatusConflict: // the request had no effect
			delay, tries = max(delay, writeInterval), max(tries, maxThrottledTries)
		case status == http.StatusUnauthorized:
			delay, tries = 0, min(tries, 2) // the second try has a new token
		case errors.Is(err, blobs.ErrUnavailable) && status != http.StatusNotFound:
			uncertain = err
		default:
			return resp, err
		}
		if try >= tries {
			return resp, err
		}
		if !sleep(ctx, delay+rand.N(delay/2+1)) {
			return resp, interrupted(ctx, uncertain, err)
		}
		if s.config.Repeated != nil {
			s.config.Repeated()
		}
	}
}

// interrupted returns the error of a call whose context has ended. After a timeout, the error of an earlier try says more
// than that of the last one.
func interrupted(ctx context.Context, earlier, last error) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, context.Canceled):
		return cause
	case earlier != nil:
		return earlier
	case Refusal(last) != "":
		return last
	case errors.Is(cause, context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", errCallTimeout, cause)
	default:
		return cause
	}
}

// send sends r once.
func (s *Store) send(ctx context.Context, r request) (response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, r.url, bytes.NewReader(r.body))
	if err != nil {
		return response{}, err
	}
	req.Header.Set("User-Agent", "pontoon")
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	resp, err := s.transport.RoundTrip(req)
	if err != nil {
		return response{}, connectionError(err)
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	limit := max(r.download, maxMetadata)
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	switch {
	case resp.StatusCode >= http.StatusMultipleChoices:
		return response{}, parseError(req, resp.StatusCode, body)
	case err != nil:
		return response{}, connectionError(err)
	case int64(len(body)) > limit:
		return response{}, fmt.Errorf("over %d bytes: %w", limit, blobs.ErrCorrupt)
	}
	return response{resp.Header, body}, nil
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// escape percent-encodes all characters except the unreserved ones of RFC 3986.
func escape(s string) string {
	return strings.ReplaceAll(url.QueryEscape(s), "+", "%20")
}
