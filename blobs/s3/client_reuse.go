package s3

import (
	"math"
	"net/http"

	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// closingTransport prevents the reuse of a connection on which a PUT has failed with 412. MinIO before October 2025 closes that
// connection without notice (minio/minio#21651), and a conditional write that is sent on it cannot be retried.
type closingTransport struct{ objstore.Transport }

// RoundTrip implements http.RoundTripper. It discards the body of such a response, because callers need only the status.
func (t closingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := t.Transport.RoundTrip(req)
	if err != nil || req.Method != http.MethodPut || res.StatusCode != http.StatusPreconditionFailed || res.ProtoMajor != 1 {
		return res, err
	}
	if res.ContentLength == 0 { // The connection is already back in the pool.
		t.CloseIdleConnections()
	}
	// Closing an unread body closes its connection, but net/http drains a short body instead. The false length prevents that.
	res.ContentLength = math.MaxInt64
	_ = res.Body.Close()
	res.Body, res.ContentLength = http.NoBody, 0
	return res, nil
}
