package acme

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// The delay after an attempt doubles from initialRetryDelay to maxRetryDelay. That allows five attempts in the first
	// hour, which is the number of failed validations that Let's Encrypt permits.
	initialRetryDelay, maxRetryDelay = 2 * time.Minute, 6 * time.Hour
	// restoreHold is how long a restored cluster waits before it contacts the CA (ACME-5).
	restoreHold = time.Hour
	// shortLifetime is the longest lifetime of a short-lived certificate.
	shortLifetime = 10 * 24 * time.Hour
)

// state is the ACME state at one log index. Its methods have no side effects.
type state struct {
	system *metav1.System
	row    *metav1.Acme
	secrets
}

// matchesConfig reports whether an order is from the configured CA and covers at least the configured hosts.
func matchesConfig(o *metav1.AcmeOrder, c Config) bool {
	isMissing := func(h string) bool { return !slices.Contains(o.GetHosts(), h) }
	return o.GetDirectory() == c.Directory && !slices.ContainsFunc(c.Hosts, isMissing)
}

func lifetime(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) }

// nearsExpiry reports whether at most a third of the certificate's lifetime remains, or half if it is short-lived.
func nearsExpiry(c *x509.Certificate, now time.Time) bool {
	if lifetime(c) <= shortLifetime {
		return c.NotAfter.Sub(now) <= lifetime(c)/2
	}
	return c.NotAfter.Sub(now) <= lifetime(c)/3
}

// renewalDue reports whether it is time to renew the served certificate, which must exist (ACME-6).
func (s state) renewalDue(now time.Time) bool {
	leaf := s.certificate.Leaf
	if renewal := s.keys.GetServed().GetRenewal(); renewal != nil {
		return now.UnixNano() >= renewal.GetChosen() || leaf.NotAfter.Sub(now) <= lifetime(leaf)/6
	}
	return nearsExpiry(leaf, now)
}

// suggestsEarlyRenewal reports whether the CA's window has made a renewal due in the first tenth of the lifetime.
func (s state) suggestsEarlyRenewal(now time.Time) bool {
	return s.keys.GetServed().GetRenewal() != nil && s.renewalDue(now) &&
		now.Sub(s.certificate.Leaf.NotBefore) < lifetime(s.certificate.Leaf)/10
}

func (s state) supported() bool {
	return s.system.GetVersion() >= meta.NeededVersion(&metav1.Command{Kind: &metav1.Command_PutAcme{}})
}

func (s state) renewalRequested() bool { return s.row.GetRequestedIn() == s.system.GetClusterId() }

func (s state) needsCertificate(c Config, now time.Time) bool {
	return s.renewalRequested() || !matchesConfig(s.keys.GetServed(), c) || s.renewalDue(now)
}

// resumable reports whether the pending order can be resumed. An order from before a restore belongs to the original
// cluster.
func (s state) resumable(c Config) bool {
	return matchesConfig(s.keys.GetPending(), c) && s.keys.GetPending().GetClusterId() == s.system.GetClusterId()
}

// interrupted reports whether an attempt placed an order and then neither succeeded nor failed (ACME-3).
func (s state) interrupted(c Config) bool { return s.resumable(c) && s.row.GetProblem() == "" }

// heldUntil returns the time before which a restored cluster must not order (ACME-5). For other clusters it is in the
// distant past.
func (s state) heldUntil() time.Time {
	if s.renewalRequested() || s.keys.GetServed().GetClusterId() == s.system.GetClusterId() {
		return time.Time{}
	}
	return time.Unix(0, s.system.GetRestored().GetRestoredWallTime()).Add(restoreHold)
}

func (s state) nextAttempt() time.Time { return time.Unix(0, s.row.GetNextAttempt()) }

// due reports whether the leader should contact the CA now.
func (s state) due(c Config, now time.Time) bool {
	return s.supported() && s.needsCertificate(c, now) && now.After(s.heldUntil()) && (s.interrupted(c) || !now.Before(s.nextAttempt()))
}

// retryDelay returns the delay between the attempt that starts now and the next. It is capped so that a short-lived
// certificate gets ten attempts before it expires.
func (s state) retryDelay(c Config) time.Duration {
	wait := job.Backoff{Initial: initialRetryDelay, Max: maxRetryDelay}.Delay(int(s.row.GetAttempts()))
	if s.keys.GetServed().GetDirectory() == c.Directory {
		wait = min(wait, lifetime(s.certificate.Leaf)/30)
	}
	return wait
}

// problem returns an error if the certificate needs the operator's attention. A renewal in progress is not a problem.
func (s state) problem(c Config, now time.Time) error {
	var summary string
	switch {
	case s.unsealErr != nil:
		summary = fmt.Sprintf("the stored certificate cannot be decrypted (%v)", s.unsealErr)
	case !matchesConfig(s.keys.GetServed(), c):
		summary = fmt.Sprintf("no certificate yet for %s from %s", strings.Join(c.Hosts, ", "), c.Directory)
	case now.After(s.certificate.Leaf.NotAfter):
		summary = "the certificate expired at " + formatTime(s.certificate.Leaf.NotAfter) + ", and clients reject it"
	case s.needsCertificate(c, now) && s.row.GetProblem() != "", s.certificate.Leaf.NotAfter.Sub(now) < lifetime(s.certificate.Leaf)/6:
		summary = "the certificate has not been renewed and expires at " + formatTime(s.certificate.Leaf.NotAfter)
	default:
		return nil
	}
	return fmt.Errorf("%s: %s", summary, s.describeNextStep(c, now))
}

func (s state) describeNextStep(c Config, now time.Time) string {
	const sooner = ", or after `pontoon certificate renew`"
	switch {
	case !s.supported():
		return "finalize the upgrade first"
	case now.Before(s.heldUntil()):
		return "this cluster was restored and may be a recovery test, " +
			"so it orders no certificate before " + formatTime(s.heldUntil()) + sooner
	case s.row.GetProblem() != "":
		return fmt.Sprintf("attempt %d failed: %s; the next is at %s%s",
			s.row.GetAttempts(), s.row.GetProblem(), formatTime(s.nextAttempt()), sooner)
	case s.interrupted(c):
		return "an order is in progress"
	case now.Before(s.nextAttempt()):
		return "the next attempt is at " + formatTime(s.nextAttempt()) + sooner
	}
	return "the leader will order a certificate shortly, if it has the same settings"
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
