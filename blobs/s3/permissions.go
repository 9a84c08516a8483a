package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// TidyTime is how long Try may continue after its context is done, to remove its test objects.
const TidyTime = 3 * time.Second

// Trial is the result of Try.
type Trial struct {
	// Failed lists the calls that failed.
	Failed []FailedCall
	// Untried describes the calls that were skipped, and why.
	Untried []string
	// Left is the prefix under which test objects may remain, or "" if cleanup succeeded.
	Left string
}

// FailedCall is an S3 API call and its error.
type FailedCall struct {
	Call string
	// Right is the action that a policy must allow. It is empty unless access was denied.
	Right string
	Err   error
}

// Keys of the test objects, relative to the trial's prefix.
const (
	trialPlain       = "trial/plain/1"
	trialCompleted   = "trial/joined/1"
	trialAborted     = "trial/aborted/1"
	trialConditional = "trial/guarded/1"
)

const trialBody = "pontoon tries its rights\n"

// Try tests the store's permissions by making each kind of call that a registry makes, under a unique prefix that holds
// no layers. It writes only after confirming that it can clean up, and stops at the first call that gets no response.
func (s *Store) Try(ctx context.Context) Trial {
	t := &trial{s: *s, uploads: map[string]string{}}
	t.s.prefix += auxiliaryPrefix + "probe/" + strings.ToLower(rand.Text()) + "/"
	t.read(ctx)
	canDelete := t.canDelete(ctx)
	if canDelete {
		t.write(ctx)
	}
	if t.canAbort(ctx) {
		t.upload(ctx, canDelete)
	}
	t.cleanUp(ctx)
	return t.Trial
}

// trial holds the state of one call to Try.
type trial struct {
	Trial
	// s is a copy of the store that uses the trial's prefix.
	s Store
	// unresponsive is set once a call gets no response.
	unresponsive bool
	// written lists the keys that may exist. uploads maps keys to the IDs of multipart uploads that may be open.
	written []string
	uploads map[string]string
}

// try runs one call, records a failure, and reports whether the call succeeded.
func (t *trial) try(call, permission string, fn func() error) bool {
	if t.unresponsive {
		return false
	}
	err := fn()
	if err == nil {
		return true
	}
	if !Denied(err) {
		permission = ""
	}
	t.unresponsive = isNoResponse(err)
	t.Failed = append(t.Failed, FailedCall{call, permission, err})
	return false
}

func isNoResponse(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// Denied reports whether err is a denial by an access policy, as opposed to invalid credentials. This includes the
// per-key errors of DeleteObjects, which arrive with status 200.
func Denied(err error) bool {
	return err != nil && (Refusal(err) == hintDenied || errors.Is(err, keyErrorCode("AccessDenied")))
}

// ignoreError returns nil if err matches expected, and err otherwise.
func ignoreError(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

func firstError[T any](list iter.Seq2[T, error]) error {
	for _, err := range list {
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) read(ctx context.Context) {
	t.try("ListMultipartUploads", "s3:ListBucketMultipartUploads", func() error {
		return ignoreError(firstError(t.s.ListMultiparts(ctx, "")), blobs.ErrUnsupported)
	})
	if t.try("ListObjectsV2", "s3:ListBucket", func() error { return firstError(t.s.List(ctx, "", "")) }) {
		t.try("HeadObject", "s3:GetObject", func() error { // without list permission, S3 responds 403 for a missing key
			_, err := t.s.Stat(ctx, trialPlain)
			return ignoreError(err, blobs.ErrNotFound)
		})
	}
}

// canDelete reports whether objects can be deleted without a trace. In a versioned bucket, even deleting a missing key
// leaves a delete marker.
func (t *trial) canDelete(ctx context.Context) bool {
	if versions, err := (&inspector{bucket: &t.s.bucket}).checkVersioning(ctx); len(versions) > 0 || (err != nil && !isSettingAbsent(err)) {
		t.skip("PutObject, CompleteMultipartUpload and DeleteObjects, because the bucket may keep versions of the test objects")
		return false
	}
	if !t.try("DeleteObjects", "s3:DeleteObject", func() error { return t.s.Delete(ctx, trialPlain) }) {
		t.skip("PutObject and CompleteMultipartUpload, because the test objects could not be deleted")
		return false
	}
	return true
}

// canAbort reports whether multipart uploads can be aborted. Servers report an unknown upload in many ways, so only a
// denial counts as failure.
func (t *trial) canAbort(ctx context.Context) bool {
	allowed := t.try("AbortMultipartUpload", "s3:AbortMultipartUpload", func() error {
		if err := t.abort(ctx, trialAborted, "none"); Denied(err) {
			return err
		}
		return nil
	})
	if !allowed {
		t.skip("multipart uploads, because they could not be aborted")
	}
	return allowed
}

func (t *trial) skip(description string) {
	if !t.unresponsive {
		t.Untried = append(t.Untried, description)
	}
}

func (t *trial) write(ctx context.Context) {
	t.written = []string{trialPlain, trialConditional, trialCompleted}
	if !t.try("PutObject", "s3:PutObject", func() error {
		_, err := t.s.putPiece(ctx, trialPlain, objstore.BytesContent([]byte(trialBody)))
		return err
	}) {
		return
	}
	t.try("GetObject", "s3:GetObject", func() error {
		r, err := t.s.Open(ctx, trialPlain, 1, int64(len(trialBody))-1)
		if err != nil {
			return err
		}
		got, err := io.ReadAll(r)
		if err == nil && string(got) != trialBody[1:] {
			err = blobs.ErrCorrupt
		}
		return errors.Join(err, r.Close())
	})
	t.try("PutObject with a condition", "s3:PutObject", func() error { // the ownership marker's check verifies that conditions are enforced
		in := &s3.PutObjectInput{Key: aws.String(t.s.prefix + trialConditional)}
		_, err := t.s.putIf(ctx, in, []byte(trialBody), condition{absent: true, errFailed: blobs.ErrExists})
		return ignoreError(err, blobs.ErrUnsupported)
	})
}

// upload starts and aborts a multipart upload. If complete is set, it also completes a second one.
func (t *trial) upload(ctx context.Context, complete bool) {
	id, _, ok := t.startUpload(ctx, trialAborted)
	if !ok {
		return
	}
	t.try("ListParts", "s3:ListMultipartUploadParts", func() error {
		_, err := t.s.countParts(ctx, aws.String(t.s.prefix+trialAborted), id)
		return err
	})
	if !t.try("AbortMultipartUpload", "s3:AbortMultipartUpload", func() error { return t.abort(ctx, trialAborted, id) }) || !complete {
		return
	}
	id, part, ok := t.startUpload(ctx, trialCompleted)
	completeUpload := func() error { return t.s.completeMultipart(ctx, trialCompleted, id, []blobs.Part{part}) }
	if ok && t.try("CompleteMultipartUpload", "s3:PutObject", completeUpload) {
		delete(t.uploads, trialCompleted)
	}
}

// startUpload creates a multipart upload with one part.
func (t *trial) startUpload(ctx context.Context, key string) (id string, part blobs.Part, ok bool) {
	ok = t.try("CreateMultipartUpload", "s3:PutObject", func() (err error) {
		if id, err = t.s.createMultipart(ctx, key); err == nil {
			t.uploads[key] = id
		} else if isNoResponse(err) {
			t.Left = t.s.prefix
		}
		return err
	}) && t.try("UploadPart", "s3:PutObject", func() (err error) {
		part, err = t.s.uploadPart(ctx, key, id, 1, objstore.BytesContent([]byte(trialBody)))
		return err
	})
	return id, part, ok
}

func (t *trial) abort(ctx context.Context, key, id string) error {
	err := t.s.abort(ctx, aws.String(t.s.prefix+key), id)
	if err == nil {
		delete(t.uploads, key)
	}
	return err
}

func (t *trial) cleanUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), TidyTime)
	defer cancel()
	var err error
	for key, id := range t.uploads {
		err = errors.Join(err, t.abort(ctx, key, id))
	}
	if errors.Join(err, t.s.Delete(ctx, t.written...)) != nil {
		t.Left = t.s.prefix
	}
}

// Clock returns the server's time, truncated to the second.
func (s *Store) Clock(ctx context.Context) (now time.Time, err error) {
	err = s.call(ctx, 0, func(ctx context.Context) error {
		out, err := s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, noRetries)
		var respErr *awshttp.ResponseError
		if err == nil {
			now, _ = awsmiddleware.GetServerTime(out.ResultMetadata)
		} else if errors.As(err, &respErr) && respErr.HTTPResponse() != nil { // clock skew may be the very reason for the error
			now, _ = http.ParseTime(respErr.HTTPResponse().Header.Get("Date"))
		}
		return err
	})
	if now.IsZero() {
		return now, fmt.Errorf("ask bucket %s for the time: %w", s.config.Bucket, cmp.Or(err, blobs.ErrUnsupported))
	}
	return now, nil
}
