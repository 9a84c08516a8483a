package owner

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// A driver holds a lock while one of its calls renews the credentials, so the other calls cannot ask for a connection.
func TestRaceEndsIfTheWritesWaitForALock(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	lock := make(chan struct{}, 1)
	var first sync.Once
	won, err := race(ctx, blobs.ErrExists, func(ctx context.Context, _ string) error {
		select {
		case lock <- struct{}{}:
			defer func() { <-lock }()
		case <-ctx.Done():
			return ctx.Err()
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
		if err != nil {
			return err
		}
		response, err := server.Client().Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		result := blobs.ErrExists
		first.Do(func() { result = nil })
		return result
	})
	if !won || err != nil {
		t.Errorf("race = %v, %v; want one winner", won, err)
	}
}
