package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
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
)

// TidyTime is how long Try may take after its context has ended, to remove what it wrote.
const TidyTime = 3 * time.Second

// Trial is what Try found.
type Trial struct {
	// Failed are the calls that did not work.
	Failed []FailedCall
	// Untried says which calls were left out, and why.
	Untried []string
	// Left is the prefix under which something may have stayed; empty: nothing did.
	Left string
}

// FailedCall is a call of the S3 API and its error.
type FailedCall struct {
	Call string
	// Right is the action that a policy must allow, if access was denied; else empty.
	Right string
	Err   error
}

// The keys of a trial, below its prefix.
const (
	trialPlain   = "trial/plain/1"
	trialJoined  = "trial/joined/1"
	trialAborted = "trial/aborted/1"
	trialGuarded = "trial/guarded/1"
)

const trialBody = "pontoon tries its rights\n"

// Try makes each kind of call that a registry makes, under a prefix that nobody else has and that holds no layers. It writes
// only what it has seen that it can remove, and ends at the first call that gets no answer.
func (s *Store) Try(ctx context.Context) Trial {
	t := &trial{s: *s, uploads: map[string]string{}}
	t.s.prefix += smallObjects + "probe/" + strings.ToLower(rand.Text()) + "/"
	t.read(ctx)
	deletes := t.deletes(ctx)
	if deletes {
		t.write(ctx)
	}
	if t.aborts(ctx) {
		t.upload(ctx, deletes)
	}
	t.tidy(ctx)
	return t.Trial
}

// trial is one Try.
type trial struct {
	Trial
	// s is the store, with the prefix of the trial.
	s Store
	// silent is set once a call got no answer.
	silent bool
	// written are the keys that may exist, uploads the ids of those that may be open, by key.
	written []string
	uploads map[string]string
}

// try makes one call, and says whether it worked.
func (t *trial) try(call, right string, fn func() error) bool {
	if t.silent {
		return false
	}
	err := fn()
	if err == nil {
		return true
	}
	if !Denied(err) {
		right = ""
	}
	t.silent = unanswered(err)
	t.Failed = append(t.Failed, FailedCall{call, right, err})
	return false
}

func unanswered(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// Denied says that a policy stands against a call, and not the keys. It also knows the refusal of one key of DeleteObjects, which comes with 200.
func Denied(err error) bool {
	return err != nil && (Refusal(err) == denied || strings.Contains(err.Error(), ": AccessDenied: "))
}

// but is nil for the error that was expected.
func but(err, expected error) error {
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
		return but(firstError(t.s.ListMultiparts(ctx, "")), blobs.ErrUnsupported)
	})
	if t.try("ListObjectsV2", "s3:ListBucket", func() error { return firstError(t.s.List(ctx, "", "")) }) {
		t.try("HeadObject", "s3:GetObject", func() error { // without the right to list, S3 denies what is not there
			_, err := t.s.Stat(ctx, trialPlain)
			return but(err, blobs.ErrNotFound)
		})
	}
}

// deletes says whether an object can be removed without a trace. With versions even the deletion of nothing leaves a marker.
func (t *trial) deletes(ctx context.Context) bool {
	if versions, err := (&inspector{bucket: &t.s.bucket}).versioning(ctx); len(versions) > 0 || err != nil && !unset(err) {
		t.leaveOut("PutObject, CompleteMultipartUpload and DeleteObjects, because the bucket may keep versions of the test objects")
		return false
	}
	if !t.try("DeleteObjects", "s3:DeleteObject", func() error { return t.s.Delete(ctx, trialPlain) }) {
		t.leaveOut("PutObject and CompleteMultipartUpload, because the test objects could not be deleted")
		return false
	}
	return true
}

// aborts says whether an upload can be ended. Servers have many words for one that is not there, so only a denial counts.
func (t *trial) aborts(ctx context.Context) bool {
	may := t.try("AbortMultipartUpload", "s3:AbortMultipartUpload", func() error {
		if err := t.abort(ctx, trialAborted, "none"); Denied(err) {
			return err
		}
		return nil
	})
	if !may {
		t.leaveOut("multipart uploads, because they could not be aborted")
	}
	return may
}

func (t *trial) leaveOut(what string) {
	if !t.silent {
		t.Untried = append(t.Untried, what)
	}
}

func trialContent() content {
	return content{stage: []byte(trialBody), size: int64(len(trialBody)), crc: crc32.Checksum([]byte(trialBody), castagnoli)}
}

func (t *trial) write(ctx context.Context) {
	t.written = []string{trialPlain, trialGuarded, trialJoined}
	if !t.try("PutObject", "s3:PutObject", func() error { _, err := t.s.putPiece(ctx, trialPlain, trialContent()); return err }) {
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
	t.try("PutObject with a condition", "s3:PutObject", func() error { // whether conditions hold is proven for the owner mark
		in := &s3.PutObjectInput{Key: aws.String(t.s.prefix + trialGuarded)}
		_, err := t.s.putIf(ctx, in, []byte(trialBody), condition{absent: true, lost: blobs.ErrExists})
		return but(err, blobs.ErrUnsupported)
	})
}

// upload aborts one multipart upload and, if objects may be made, completes another.
func (t *trial) upload(ctx context.Context, complete bool) {
	id, _, ok := t.begin(ctx, trialAborted)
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
	id, part, ok := t.begin(ctx, trialJoined)
	if ok && t.try("CompleteMultipartUpload", "s3:PutObject", func() error { return t.s.complete(ctx, trialJoined, id, []blobs.Part{part}) }) {
		delete(t.uploads, trialJoined)
	}
}

// begin makes an upload of one part.
func (t *trial) begin(ctx context.Context, key string) (id string, part blobs.Part, ok bool) {
	ok = t.try("CreateMultipartUpload", "s3:PutObject", func() (err error) {
		if id, err = t.s.create(ctx, key); err == nil {
			t.uploads[key] = id
		} else if unanswered(err) {
			t.Left = t.s.prefix
		}
		return err
	}) && t.try("UploadPart", "s3:PutObject", func() (err error) {
		part, err = t.s.uploadPart(ctx, key, id, 1, trialContent())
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

func (t *trial) tidy(ctx context.Context) {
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

// Clock answers the server's time, cut off to the second.
func (s *Store) Clock(ctx context.Context) (now time.Time, err error) {
	err = s.call(ctx, 0, func(ctx context.Context) error {
		out, err := s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.config.Bucket}, once)
		var answer *awshttp.ResponseError
		if err == nil {
			now, _ = awsmiddleware.GetServerTime(out.ResultMetadata)
		} else if errors.As(err, &answer) && answer.HTTPResponse() != nil { // a clock that is far off is a reason to refuse
			now, _ = http.ParseTime(answer.HTTPResponse().Header.Get("Date"))
		}
		return err
	})
	if now.IsZero() {
		return now, fmt.Errorf("ask bucket %s for the time: %w", s.config.Bucket, cmp.Or(err, blobs.ErrUnsupported))
	}
	return now, nil
}
