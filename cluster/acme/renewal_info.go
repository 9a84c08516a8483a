package acme

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The interval between requests for renewal information is the CA's Retry-After within these limits, or else the default
// (RFC 9773, section 4.3).
const minInfoInterval, defaultInfoInterval, maxInfoInterval = time.Minute, 6 * time.Hour, 24 * time.Hour

// infoSchedule is the leader's schedule of requests for one certificate's renewal information. A new leader starts with a
// request.
type infoSchedule struct {
	certID   string
	next     time.Time
	failures int
}

// errTemporary marks a failed request that is retried with a backoff.
var errTemporary = errors.New("will retry")

// window is the period in which the CA suggests to renew a certificate.
type window struct{ Start, End time.Time }

// checkRenewalInfo requests the served certificate's renewal window if that is due (ACME-6). It returns the information to
// store, or nil if there is no change. After a failure, the previous window or the default renewal time stays in effect.
func (k *Keeper) checkRenewalInfo(ctx context.Context, s state) *metav1.AcmeRenewal {
	now := k.now()
	if !k.On() || !s.supported() || s.needsCertificate(k.cfg, now) || now.Before(s.heldUntil()) {
		return nil
	}
	leaf := s.certificate.Leaf
	if id := certID(leaf); id != k.info.certID {
		k.info = infoSchedule{certID: id}
	}
	if k.info.certID == "" || now.Before(k.info.next) {
		return nil
	}
	w, wait, err := k.cfg.renewalInfo(ctx, k.info.certID, now)
	if errors.Is(err, errTemporary) {
		wait = max(wait, job.Backoff{Initial: minInfoInterval, Max: defaultInfoInterval}.Delay(k.info.failures))
		k.info.failures++
	} else {
		k.info.failures = 0
		if wait == 0 {
			wait = defaultInfoInterval
		}
	}
	k.info.next = now.Add(wait)
	if err != nil && ctx.Err() == nil {
		k.cfg.Log.Warn("failed to request renewal information from the ACME CA", "error", err, "next", k.info.next)
	}
	if w == nil {
		return nil
	}
	// Limiting the window to the certificate's validity also keeps it within the range of UnixNano.
	start, end := clamp(w.Start, leaf.NotBefore, leaf.NotAfter).UnixNano(), clamp(w.End, leaf.NotBefore, leaf.NotAfter).UnixNano()
	if old := s.keys.GetServed().GetRenewal(); old.GetStart() == start && old.GetEnd() == end {
		return nil
	}
	k.cfg.Log.Info("the ACME CA suggests a renewal window", "start", w.Start, "end", w.End)
	return &metav1.AcmeRenewal{Start: start, End: end, Chosen: start + rand.Int64N(max(end-start, 1))}
}

func clamp(t, earliest, latest time.Time) time.Time {
	switch {
	case t.Before(earliest):
		return earliest
	case t.After(latest):
		return latest
	}
	return t
}

// certID returns a certificate's identifier (RFC 9773, section 4.1), or "" if it has no authority key identifier.
func certID(c *x509.Certificate) string {
	if len(c.AuthorityKeyId) == 0 {
		return ""
	}
	serial := c.SerialNumber.Bytes()
	if len(serial) == 0 || serial[0] >= 0x80 { // DER integers are signed
		serial = append([]byte{0}, serial...)
	}
	return base64.RawURLEncoding.EncodeToString(c.AuthorityKeyId) + "." + base64.RawURLEncoding.EncodeToString(serial)
}

// renewalInfo returns a certificate's renewal window, or nil if the CA does not offer one. wait is the delay that the CA
// requests, or zero. The ACME library does not support this extension.
func (c Config) renewalInfo(ctx context.Context, id string, now time.Time) (_ *window, wait time.Duration, err error) {
	var response struct {
		RenewalInfo     string `json:"renewalInfo"`
		SuggestedWindow window `json:"suggestedWindow"`
	}
	get := func(address string) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		req.Header.Set("User-Agent", userAgent)
		res, err := c.httpClient().Do(req)
		if err != nil {
			return fmt.Errorf("%w; %w", err, errTemporary)
		}
		defer func() { _ = res.Body.Close() }() // the body is only read
		wait = parseRetryAfter(res.Header.Get("Retry-After"), now)
		switch {
		case res.StatusCode >= http.StatusInternalServerError, res.StatusCode == http.StatusTooManyRequests:
			return fmt.Errorf("%s responded with %d; %w", address, res.StatusCode, errTemporary)
		case res.StatusCode != http.StatusOK:
			return fmt.Errorf("%s responded with %d", address, res.StatusCode)
		}
		return json.NewDecoder(res.Body).Decode(&response)
	}
	if err := get(c.Directory); err != nil || response.RenewalInfo == "" {
		return nil, wait, err
	}
	if err := get(strings.TrimSuffix(response.RenewalInfo, "/") + "/" + id); err != nil {
		return nil, wait, err
	}
	w := response.SuggestedWindow
	if w.Start.IsZero() || !w.End.After(w.Start) {
		return nil, wait, fmt.Errorf("got the window from %s to %s, expected an end after its start",
			formatTime(w.Start), formatTime(w.End))
	}
	return &w, wait, nil
}

// parseRetryAfter returns the delay in a Retry-After header within the limits of the interval, or zero if it has none.
func parseRetryAfter(header string, now time.Time) time.Duration {
	var wait time.Duration
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(header); err == nil {
		wait = at.Sub(now)
	} else {
		return 0
	}
	return min(max(wait, minInfoInterval), maxInfoInterval)
}
