package s3

import (
	"context"
	"crypto/md5" //nolint:gosec // S3 uses MD5 to detect accidental corruption
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// withCompatibility returns a client that uses only the request features that the oldest S3 servers support. By default,
// the SDK chooses body framing and checksums by operation, URL scheme and SDK version. Other services support only some
// of the variants, so a few operations would always fail. This client sends:
//
//	body                     unframed, never aws-chunked with a trailing checksum
//	PutObject, UploadPart    x-amz-checksum-crc32c, or Content-MD5 once the server has rejected that
//	DeleteObjects, settings  Content-MD5
//	Accept-Encoding          unsigned, because Google's front end modifies it
//	x-amz-checksum-mode      omitted, because some servers return the wrong checksum for a Range request
//
// The SDK therefore verifies no responses. Objects that are written in one request carry their own checksum; see
// checksumMetadataKey.
func withCompatibility(client *s3.Client, a *addressing) *s3.Client {
	return s3.New(client.Options(), func(o *s3.Options) {
		o.EndpointResolverV2 = a
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		o.APIOptions = append(o.APIOptions, addCompatMiddleware)
		if r, ok := o.Retryer.(aws.RetryerV2); ok {
			o.Retryer = throttleRetryer{r}
		}
	})
}

// addCompatMiddleware replaces the SDK's checksum middleware with this package's. Steps that an operation lacks are
// ignored.
func addCompatMiddleware(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum")
	_, _ = stack.Finalize.Remove("addInputChecksumTrailer")
	if encoding, err := stack.Finalize.Remove("DisableAcceptEncodingGzip"); err == nil {
		if err := stack.Finalize.Insert(encoding, "Signing", middleware.After); err != nil {
			return fmt.Errorf("frame %s: %w", stack.ID(), err)
		}
	}
	awaitContinue := middleware.FinalizeMiddlewareFunc("AskBeforeABodyIsSentAgain", awaitContinueOnRetry)
	if err := stack.Finalize.Add(awaitContinue, middleware.After); err != nil {
		return fmt.Errorf("frame %s: %w", stack.ID(), err)
	}
	if stack.ID() == "CompleteMultipartUpload" { // the only request body for which the API defines no checksum
		return nil
	}
	return stack.Build.Add(middleware.BuildMiddlewareFunc("ContentMD5UnlessSummed", addContentMD5), middleware.After)
}

// awaitContinueOnRetry makes a retry wait up to a second for 100 Continue before it sends a large body. A server that
// rejects a request because of its headers may close the connection during the body, and its response is then lost. The
// SDK sends "Expect: 100-continue" but sets no protocol version, and http.Transport waits only for HTTP/1.1 requests.
// First tries do not wait, because that would add a round trip to every part.
func awaitContinueOnRetry(
	ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler,
) (middleware.FinalizeOutput, middleware.Metadata, error) {
	if req, ok := in.Request.(*smithyhttp.Request); ok {
		if try := req.Header.Get("Amz-Sdk-Request"); try != "" && !strings.HasPrefix(try, "attempt=1;") {
			req.ProtoMajor, req.ProtoMinor = 1, 1
		}
	}
	return next.HandleFinalize(ctx, in)
}

// addContentMD5 adds a Content-MD5 header if the request has a body and no other checksum.
func addContentMD5(
	ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler,
) (middleware.BuildOutput, middleware.Metadata, error) {
	req, ok := in.Request.(*smithyhttp.Request)
	if !ok || req.Header.Get("X-Amz-Checksum-Crc32c") != "" || req.GetStream() == nil {
		return next.HandleBuild(ctx, in)
	}
	sum := md5.New() //nolint:gosec // see above
	_, err := io.Copy(sum, req.GetStream())
	if err == nil {
		err = req.RewindStream()
	}
	if err != nil {
		return middleware.BuildOutput{}, middleware.Metadata{}, fmt.Errorf("compute the checksum of the body: %w", err)
	}
	req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	return next.HandleBuild(ctx, in)
}

// withChecksumFallback runs call with checksum headers, and again without them if the server rejects them twice.
// Services report this differently: Backblaze B2 as unsupported, and Google Cloud Storage as a signature mismatch. The
// retry is safe because a rejected request has no effect. If it succeeds, later calls omit the headers.
func (b *bucket) withChecksumFallback(call func(withChecksum bool) error) error {
	if b.noChecksums.Load() {
		return call(false)
	}
	err := call(true)
	if mayRejectChecksums(err) {
		err = call(true) // a transient error must not disable checksums
	}
	if !mayRejectChecksums(err) {
		return err
	}
	if err := call(false); err != nil {
		return err
	}
	b.disableChecksums(err)
	return nil
}

// disableChecksums makes later calls send Content-MD5 instead of checksum headers, and logs that once.
func (b *bucket) disableChecksums(rejection error) {
	if b.noChecksums.CompareAndSwap(false, true) {
		code, status := codeOf(rejection)
		log.Printf("bucket %s rejects CRC-32C checksums (%d %q), so uploads use Content-MD5; "+
			"set checksums: required to skip this detection",
			b.config.Bucket, status, code)
	}
}

// mayRejectChecksums reports whether err may have been caused by checksum headers, because it indicates no other cause.
func mayRejectChecksums(err error) bool {
	code, status := codeOf(err)
	return status == http.StatusNotImplemented || code == "SignatureDoesNotMatch" ||
		(status == http.StatusBadRequest && sentinelFor(code, status) == nil && errorHints[code] == "")
}

// messageOf returns the server's error message in lower case, for distinguishing errors that share a code.
func messageOf(err error) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return ""
	}
	return strings.ToLower(api.ErrorMessage())
}

// wantsNoChecksums reports whether endpoint is Google Cloud Storage, which rejects checksum headers with a misleading
// error.
func wantsNoChecksums(endpoint string) bool {
	u, err := url.Parse(strings.ToLower(endpoint))
	return err == nil && strings.HasSuffix("."+u.Hostname(), ".googleapis.com")
}

// wantsEqualParts reports whether endpoint is Cloudflare R2, which requires parts of equal size. R2 allows gaps in part
// numbers (its simulator, miniflare, compares only sizes and ETags), so uploads can be resumed as on other servers.
func wantsEqualParts(endpoint string) bool {
	return strings.Contains(strings.ToLower(endpoint), ".r2.cloudflarestorage.com")
}

// throttleRetryer also retries 429 responses, which the SDK treats as final. Cloudflare R2 responds with 429 to a second
// write to a key within one second.
type throttleRetryer struct{ aws.RetryerV2 }

// IsErrorRetryable implements aws.Retryer.
func (r throttleRetryer) IsErrorRetryable(err error) bool {
	return hasStatus(err, http.StatusTooManyRequests) || r.RetryerV2.IsErrorRetryable(err)
}

// RetryDelay implements aws.Retryer.
func (r throttleRetryer) RetryDelay(attempt int, err error) (time.Duration, error) {
	delay, delayErr := r.RetryerV2.RetryDelay(attempt, err)
	if hasStatus(err, http.StatusTooManyRequests) {
		delay = max(delay, sameKeyPause+rand.N(sameKeyPause/2))
	}
	return delay, delayErr
}
