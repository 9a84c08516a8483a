package s3

import (
	"bytes"
	"encoding/xml"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// rejectingGaps returns an interceptor that rejects a completion whose part numbers are not consecutive. See PartNumber in
// https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompletedPart.html. Omitting the checksums does not help, because Amazon S3
// requires them if the upload was created with an algorithm.
func rejectingGaps(status int, code string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !isComplete(r) {
			return false
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var list struct{ Part []struct{ PartNumber int } }
		_ = xml.Unmarshal(body, &list) // the real server reports an invalid body
		for i, part := range list.Part {
			if part.PartNumber != i+1 {
				writeError(w, status, code)
				return true
			}
		}
		return false
	}
}

func TestAResumedUploadFinishesOnAServerThatRejectsGaps(t *testing.T) {
	s, proxy := openWithProxy(t, Config{MaxAttempts: 1})
	for _, c := range []struct {
		name, code   string
		status, size int
	}{
		{"between parts", "InvalidPartOrder", http.StatusBadRequest, 16 << 20},
		{"before the tail", "InvalidPartOrder", http.StatusBadRequest, 10 << 20},
		{"internal error", "InternalError", http.StatusInternalServerError, 17 << 20},
	} {
		t.Run(c.name, func(t *testing.T) {
			proxy.set(rejectingGaps(c.status, c.code))
			l, data := blobstest.NewLedger(), blobstest.Bytes(int64(c.size))
			put(t, s, l, data[:9<<20])
			killed := l.Take(s, 24<<20)
			_, err := s.uploadPart(t.Context(), killed.From.MultipartKey, killed.From.MultipartID, killed.PartBase,
				objstore.BytesContent(data[:objstore.MinPart]))
			if err != nil {
				t.Fatal(err)
			}
			put(t, s, l, data[9<<20:])
			done, err := s.Finish(t.Context(), l.Name(), l.Progress)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(pull(t, s, done.Key, 0, len(data)), data) {
				t.Error("the layer has other bytes")
			}
			if s.noChecksums.Load() {
				t.Error("checksums are disabled")
			}
		})
	}
}

// The codes are from https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html.
func TestATransientErrorLeavesChecksumsEnabled(t *testing.T) {
	s, proxy := openWithProxy(t, Config{})
	for _, c := range []struct {
		code   string
		status int
		times  int32
	}{
		{"IncompleteBody", http.StatusBadRequest, 2},
		{"InvalidRequest", http.StatusBadRequest, 1},
		{"SignatureDoesNotMatch", http.StatusForbidden, 1},
	} {
		var requests atomic.Int32
		proxy.set(func(w http.ResponseWriter, _ *http.Request) bool {
			failing := requests.Add(1) <= c.times
			if failing {
				writeError(w, c.status, c.code)
			}
			return failing
		})
		put(t, s, blobstest.NewLedger(), blobstest.Bytes(1000))
		if s.noChecksums.Swap(false) {
			t.Errorf("%s disabled checksums", c.code)
		}
	}
}
