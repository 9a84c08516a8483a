package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// errCallTimeout is the cancellation cause of a call that exceeded the driver's own deadline.
var errCallTimeout = objstore.ErrCallTimeout

// call runs fn within the concurrency limit, with a deadline that allows for transferring size bytes, and translates its
// error.
func (b *bucket) call(ctx context.Context, size int64, fn func(context.Context) error) error {
	ctx, cancel := objstore.WithTimeout(ctx, b.config.CallTimeout, size, errCallTimeout)
	defer cancel()
	release, err := b.calls.Acquire(ctx)
	if err != nil {
		return translateError(ctx, err)
	}
	defer release()
	b.detectAddressing(ctx)
	if err := fn(ctx); err != nil {
		return translateError(ctx, err)
	}
	return nil
}

// authorizeError is an error of Config.Authorize. The SDK would report it as a connection error.
type authorizeError interface {
	error
	Refusal() string
}

// translateError maps SDK errors to the errors of package blobs. Errors with no equivalent, such as access denied or a
// bad signature, are returned unchanged.
func translateError(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(ctx), errCallTimeout):
		// Do not wrap err: it is a context error and would be mistaken for cancellation by the caller.
		return fmt.Errorf("%w: %w: %v", blobs.ErrUnavailable, errCallTimeout, err) //nolint:errorlint // see above
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	if refusal, ok := errors.AsType[authorizeError](err); ok {
		return refusal
	}
	for _, mapped := range []error{
		blobs.ErrNotFound, blobs.ErrCorrupt, blobs.ErrNoRoom, blobs.ErrUnavailable, blobs.ErrExists, blobs.ErrChanged, blobs.ErrUnsupported,
	} {
		if errors.Is(err, mapped) {
			return err
		}
	}
	code, status := codeOf(err)
	if isEncryptionUnsupported(err) {
		return err // MinIO reports this as NotImplemented, but it is not ErrUnsupported
	}
	if kind := sentinelFor(code, status); kind != nil {
		return fmt.Errorf("%w: %w", kind, err)
	}
	if code == "" && (status == 0 || (status < http.StatusMultipleChoices && !isMalformedResponse(err))) {
		return fmt.Errorf("%w: %w%s", blobs.ErrUnavailable, err, connectionHint(err)) // no connection, no response or a truncated response
	}
	return err
}

// isMalformedResponse reports whether a response was invalid XML, as opposed to being truncated.
func isMalformedResponse(err error) bool {
	var syntax *xml.SyntaxError
	return errors.As(err, &syntax) && syntax.Msg != "unexpected EOF"
}

// codeOf returns the S3 error code and HTTP status of err, or zero values if it has none.
func codeOf(err error) (code string, status int) {
	var api smithy.APIError
	if errors.As(err, &api) {
		code = api.ErrorCode()
	}
	var response *awshttp.ResponseError
	if errors.As(err, &response) {
		status = response.HTTPStatusCode()
	}
	return code, status
}

// ErrNoBucket means that the bucket does not exist.
var ErrNoBucket = errors.New("no such bucket")

// errForeign404 is a 404 response without an S3 error code, for example from a proxy. It must not cause a blob to be
// marked lost (BLOB-7).
var errForeign404 = fmt.Errorf("%w: a 404 response that did not come from S3", blobs.ErrUnavailable)

// isAmbiguousHeadError reports whether a HEAD request was rejected. The response has no body, so a missing key looks the
// same as an unknown bucket or access key. Callers that need to distinguish them repeat the request as a GET.
func isAmbiguousHeadError(err error) bool {
	_, status := codeOf(err)
	return status >= http.StatusMultipleChoices && status < http.StatusInternalServerError && status != http.StatusTooManyRequests
}

// sentinelFor returns the sentinel error for an S3 error code and HTTP status, or nil if there is none. See "Error
// responses" in the S3 API reference.
func sentinelFor(code string, status int) error {
	switch code {
	case "NoSuchBucket":
		return ErrNoBucket // says nothing about the key, which must not be marked lost
	case "NoSuchKey", "NoSuchUpload":
		return blobs.ErrNotFound
	case "InvalidPart", "InvalidPartOrder", "EntityTooSmall", "BadDigest", "XAmzContentChecksumMismatch":
		return blobs.ErrCorrupt
	case "EntityTooLarge", "QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "InsufficientStorage":
		return blobs.ErrNoRoom
	case "SlowDown", "RequestTimeout", "RequestTimeTooSkewed", "ServiceUnavailable", "InternalError", "Throttling",
		"ThrottlingException", "ConditionalRequestConflict", "OperationAborted", "IncompleteBody":
		return blobs.ErrUnavailable
	case "NotImplemented":
		return blobs.ErrUnsupported
	}
	switch {
	case status == http.StatusNotFound && (code == "" || code == "NotFound" || code == "UnknownError"):
		// The SDK substitutes these for a missing code.
		return errForeign404
	case status == http.StatusInsufficientStorage:
		return blobs.ErrNoRoom
	case status == http.StatusNotImplemented:
		return blobs.ErrUnsupported
	case status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= 500:
		return blobs.ErrUnavailable
	}
	return nil
}

// hasCode reports whether err has the given S3 error code.
func hasCode(err error, want string) bool {
	code, _ := codeOf(err)
	return code == want
}

// hasStatus reports whether err is a response with the given HTTP status.
func hasStatus(err error, want int) bool {
	_, status := codeOf(err)
	return status == want
}
