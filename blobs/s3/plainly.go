package s3

import (
	"context"
	"crypto/md5" //nolint:gosec // the S3 API has it as the sum of a body, for accidents
	"encoding/base64"
	"errors"
	"fmt"
	"io"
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

// plainly answers the client as all calls of this package use it. The SDK decides by operation, scheme and release how a
// body is framed and summed, and which answers it judges by a checksum; services other than Amazon's know some of these
// ways, and then a few calls fail for good while all others work. So every call says what the oldest servers know:
//
//	body                          as it is, never aws-chunked with a checksum behind it
//	PutObject, UploadPart         one sum in a header: x-amz-checksum-crc32c, or Content-MD5 once that was refused (summed)
//	DeleteObjects, settings       Content-MD5
//	Accept-Encoding               sent, but not signed: Google's front end changes it
//	x-amz-checksum-mode           not sent. Some servers answer a Range with a sum that is not of those bytes, so the SDK
//	                              compares nothing: what was written whole has our own sum with it (sums.go)
func plainly(client *s3.Client, a *addressing) *s3.Client {
	return s3.New(client.Options(), func(o *s3.Options) {
		o.EndpointResolverV2 = a
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		o.APIOptions = append(o.APIOptions, frame)
		if r, ok := o.Retryer.(aws.RetryerV2); ok {
			o.Retryer = patient{r}
		}
	})
}

// frame takes the SDK's own sums out of an operation, and puts ours in. A step that an operation lacks is no error.
func frame(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum")
	_, _ = stack.Finalize.Remove("addInputChecksumTrailer")
	if encoding, err := stack.Finalize.Remove("DisableAcceptEncodingGzip"); err == nil {
		if err := stack.Finalize.Insert(encoding, "Signing", middleware.After); err != nil {
			return fmt.Errorf("frame %s: %w", stack.ID(), err)
		}
	}
	if err := stack.Finalize.Add(middleware.FinalizeMiddlewareFunc("AskBeforeABodyIsSentAgain", askFirst), middleware.After); err != nil {
		return fmt.Errorf("frame %s: %w", stack.ID(), err)
	}
	if stack.ID() == "CompleteMultipartUpload" { // the one body for which the API has no sum
		return nil
	}
	return stack.Build.Add(middleware.BuildMiddlewareFunc("ContentMD5UnlessSummed", sumBody), middleware.After)
}

// askFirst has a repetition wait, a second at most, for the server to ask for a large body. A server that refuses a request by its
// headers may hang up while the body is still coming, and then its answer is lost: only who waits hears it. The SDK
// asks (Expect: 100-continue) and does not wait, for http.Transport does so in HTTP/1.1 alone and its requests name no version.
// First tries go on like that: where all is well the wait would cost each part a round trip.
func askFirst(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	if req, ok := in.Request.(*smithyhttp.Request); ok {
		if try := req.Header.Get("Amz-Sdk-Request"); try != "" && !strings.HasPrefix(try, "attempt=1;") {
			req.ProtoMajor, req.ProtoMinor = 1, 1
		}
	}
	return next.HandleFinalize(ctx, in)
}

// sumBody adds Content-MD5 where the call has no other sum.
func sumBody(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (middleware.BuildOutput, middleware.Metadata, error) {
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

// summed makes a call that may send checksums in headers of their own. Some services refuse those, in words of their own: Backblaze
// B2 calls them unsupported, Google Cloud Storage finds that the signature does not match. So the call is made again without,
// which is safe since a refusal has no effect, and where that is taken none are sent from then on.
func (b *bucket) summed(call func(sums bool) error) error {
	if b.sumless.Load() {
		return call(false)
	}
	err := call(true)
	if !mayRefuseSums(err) {
		return err
	}
	if err = call(false); err == nil {
		b.sumless.Store(true)
	}
	return err
}

// mayRefuseSums says that an answer may be for the headers of checksums: it says of nothing else that it is wrong.
func mayRefuseSums(err error) bool {
	code, status := codeOf(err)
	return status == http.StatusNotImplemented || code == "SignatureDoesNotMatch" ||
		status == http.StatusBadRequest && kindOf(code, status) == nil && refusals[code] == ""
}

// messageOf answers what the server says of an error to people, in lower case: for what its codes do not tell apart.
func messageOf(err error) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return ""
	}
	return strings.ToLower(api.ErrorMessage())
}

// wantsNoSums knows the service by its name that refuses the headers of checksums in words that are easily taken for others.
func wantsNoSums(endpoint string) bool {
	u, err := url.Parse(strings.ToLower(endpoint))
	return err == nil && strings.HasSuffix("."+u.Hostname(), ".googleapis.com")
}

// wantsEqualParts knows the one service by its name that takes no other parts: Cloudflare R2. It minds no gaps in their
// numbers (its simulator, miniflare, compares sizes and ETags only), so an upload there goes on as on any other server.
func wantsEqualParts(endpoint string) bool {
	return strings.Contains(strings.ToLower(endpoint), ".r2.cloudflarestorage.com")
}

// patient repeats what a server refuses because it came too soon (429): the SDK takes that for final. Cloudflare R2 says it
// of a second write to a key within a second.
type patient struct{ aws.RetryerV2 }

// IsErrorRetryable implements aws.Retryer.
func (p patient) IsErrorRetryable(err error) bool {
	return hasStatus(err, http.StatusTooManyRequests) || p.RetryerV2.IsErrorRetryable(err)
}

// RetryDelay implements aws.Retryer.
func (p patient) RetryDelay(attempt int, err error) (time.Duration, error) {
	delay, exhausted := p.RetryerV2.RetryDelay(attempt, err)
	if hasStatus(err, http.StatusTooManyRequests) {
		delay = max(delay, sameKeyPause+rand.N(sameKeyPause/2))
	}
	return delay, exhausted
}
