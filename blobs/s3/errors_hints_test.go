package s3

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// TestRejectionIsNeitherNotFoundNorUnavailable verifies that every operation explains an error that affects all requests, and
// that such an error counts as neither a lost layer nor an unreachable store.
func TestRejectionIsNeitherNotFoundNorUnavailable(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	l := blobstest.NewLedger()
	put(t, s, l, blobstest.Bytes(1000))
	key := l.Progress.Pieces[0].Key
	for code, c := range map[string]struct {
		status int
		want   string
	}{
		"XAdminUserNotFound": {404, "if it was rotated"},
		"InvalidAccessKeyId": {403, "if it was rotated"},
		"AccountProblem":     {403, "problem with the account"},
		"InvalidToken":       {400, "session token"},
		"ExpiredToken":       {400, "have expired"},
		"AllAccessDisabled":  {403, "access is denied"},
		"NoSuchBucket":       {404, "bucket no longer exists"},
		"QuotaExceeded":      {403, "quota"},
		"SomethingNew":       {400, "SomethingNew (400): by the test"},
		"SomethingGone":      {404, "SomethingGone (404): by the test"},
	} {
		b.set(func(w http.ResponseWriter, _ *http.Request) bool { writeError(w, c.status, code); return true })
		_, stat := s.Stat(t.Context(), key)
		_, open := s.Open(t.Context(), key, 0, 10)
		_, finish := s.Finish(t.Context(), l.Name(), l.Progress)
		_, _, get := s.Get(t.Context(), "owner")
		_, create := s.PutIfAbsent(t.Context(), "owner", []byte("one"))
		_, replace := s.PutIfMatch(t.Context(), "owner", []byte("one"), `"0123456789abcdef0123456789abcdef"`)
		_, list := s.Holds(t.Context(), "x")
		for operation, err := range map[string]error{"stat": stat, "open": open, "finish": finish, "get": get, "create": create, "replace": replace,
			"list": list, "abort": s.AbortMultipart(t.Context(), key, "x"), "check": s.Check(t.Context())} {
			if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(strings.ToLower(Refusal(err)), strings.ToLower(c.want)) {
				t.Errorf("%s, %s: %v, explained by %q, want %q", code, operation, err, Refusal(err), c.want)
			}
		}
		if err := s.Probe(t.Context()); err != nil {
			t.Errorf("%s: the store counts as silent: %v", code, err)
		}
	}
	for code, status := range map[string]int{"NoSuchKey": 404, "NoSuchUpload": 404, "PreconditionFailed": 412, "InvalidRange": 416, "BadDigest": 400, "SlowDown": 503} {
		b.set(func(w http.ResponseWriter, _ *http.Request) bool { writeError(w, status, code); return true })
		if _, err := s.Open(t.Context(), key, 0, 10); err == nil || Refusal(err) != "" {
			t.Errorf("%s: %v counts as a refusal of everybody: %s", code, err, Refusal(err))
		}
	}
	b.set(nil)
	if size, err := s.Stat(t.Context(), key); err != nil || size != 1000 {
		t.Errorf("Stat = %d, %v, want 1000", size, err)
	}
}

// TestErrorsNameSettingToChange verifies that errors of the startup check name the setting to change.
func TestErrorsNameSettingToChange(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	for _, c := range []struct {
		status        int
		code, message string
		want          string
	}{
		{301, "PermanentRedirect", "use the endpoint", "set region: eu-south-9"},
		{400, "AuthorizationHeaderMalformed", "the region is wrong", "set region: eu-south-9"},
		{403, "SecondLevelDomainForbidden", "use the third level", "set forcepathstyle: false"},
		{400, "InvalidStorageClass", "no such class", "check storageclass"},
		{501, "NotImplemented", "Server side encryption specified but KMS is not configured", "check encrypt"},
		{400, "", "Client sent an HTTP request to an HTTPS server.\n", "begin regionendpoint with https://"},
	} {
		body := c.message
		if c.code != "" {
			body = "<Error><Code>" + c.code + "</Code><Message>" + c.message + "</Message></Error>"
		}
		b.set(func(w http.ResponseWriter, r *http.Request) bool {
			if c.status == http.StatusNotImplemented && r.Method != http.MethodPut {
				return false
			}
			w.Header().Set("X-Amz-Bucket-Region", "eu-south-9")
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, body)
			return true
		})
		err := s.Check(t.Context())
		if _, put := s.PutIfAbsent(t.Context(), "owner", nil); errors.Is(put, blobs.ErrUnsupported) {
			t.Errorf("%s counts as a store without conditional writes: %v", c.code, put)
		} else if err == nil {
			err = errors.New(Refusal(put))
		}
		if errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.code, err, c.want)
		}
	}
	for want, err := range map[string]error{
		"cafile": x509.UnknownAuthorityError{}, "regionendpoint": x509.HostnameError{Certificate: &x509.Certificate{}, Host: "layers.minio"},
		"secure: false": http.ErrSchemeMismatch, "region": &net.DNSError{IsNotFound: true},
	} {
		if translated := translateError(t.Context(), fmt.Errorf("ask: %w", err)); !errors.Is(translated, blobs.ErrUnavailable) || !strings.Contains(translated.Error(), want) {
			t.Errorf("%v: told %v, want %q in it", err, translated, want)
		}
	}
}
