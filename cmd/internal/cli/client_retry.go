package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/admin"
)

const maxBusyAttempts, busyRetryDelay = 5, 2 * time.Second

// busyRetrier retries the calls and streams that a node's memory budget rejected before they ran. It does not retry a throttled login.
type busyRetrier struct{ next connect.HTTPClient }

// Do implements connect.HTTPClient.
func (c busyRetrier) Do(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body) // Connect's GetBody rewinds a reader that the previous attempt may still use
	if err := errors.Join(err, r.Body.Close()); err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	for attempt := 1; ; attempt++ {
		req := r.Clone(r.Context())
		if len(body) > 0 {
			req.Body = io.NopCloser(bytes.NewReader(body))
		}
		res, err := c.next.Do(req)
		if err != nil || res.Header.Get(admin.BusyHeader) == "" || attempt == maxBusyAttempts {
			return res, err
		}
		_ = res.Body.Close() // the response is not used
		select {
		case <-time.After(busyRetryDelay):
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
}
