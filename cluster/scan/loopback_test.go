package scan

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// pullingDriver is a scanner that calls a function for each image.
type pullingDriver func(target)

func (pullingDriver) info(context.Context) (scannerInfo, error) { return scannerInfo{}, nil }

func (d pullingDriver) scan(_ context.Context, _ scannerInfo, t target) (result, error) {
	d(t)
	return result{}, nil
}

func TestALoopbackPortServesOnlyItsScan(t *testing.T) {
	status := func(image target, authorization string) int {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, image.registry.String()+"/v2/", nil)
		req.Header.Set("Authorization", authorization)
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return 0
		}
		defer res.Body.Close()
		return res.StatusCode
	}
	p := &pipeline{Scanner: Scanner{Timeout: time.Minute}, Config: &Config{
		Registry: func() string { return "" },
		Token:    func(string, string, meta.Digest, time.Duration) (string, error) { return "token", nil },
		Loopback: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	}}
	p.driver = pullingDriver(func(image target) {
		for authorization, want := range map[string]int{
			image.authorization(true): http.StatusOK, image.authorization(false): http.StatusOK,
			"": http.StatusUnauthorized, "Bearer other": http.StatusUnauthorized,
		} {
			if got := status(image, authorization); got != want {
				t.Errorf("%q: got %d, want %d", authorization, got, want)
			}
		}
	})
	image := target{user: "scanner"}
	if _, err := p.scan(t.Context(), scannerInfo{}, &image); err != nil {
		t.Fatal(err)
	}
	if got := status(image, image.authorization(true)); got == http.StatusOK {
		t.Error("the port is open after the scan")
	}
}
