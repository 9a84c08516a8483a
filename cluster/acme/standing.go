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
	// The wait after an attempt doubles from firstWait to longestWait. That makes five in the first hour, which is how many
	// failed validations Let's Encrypt allows.
	firstWait, longestWait = 2 * time.Minute, 6 * time.Hour
	// restoredWait is ACME-5.
	restoredWait = time.Hour
)

// standing is what the ledger says at one index. Its methods decide, and do nothing.
type standing struct {
	system *metav1.System
	row    *metav1.Acme
	opened
}

// fits says whether an order gives what is configured. One with more names does.
func fits(o *metav1.AcmeOrder, c Config) bool {
	return o.GetDirectory() == c.Directory && !slices.ContainsFunc(c.Hosts, func(h string) bool { return !slices.Contains(o.GetHosts(), h) })
}

func lifetime(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) }

// old says whether a third of the lifetime is left, or less.
func old(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) <= lifetime(c)/3
}

func (s standing) possible() bool {
	return s.system.GetVersion() >= meta.NeededVersion(&metav1.Command{Kind: &metav1.Command_PutAcme{}})
}

func (s standing) requested() bool { return s.row.GetRequestedIn() == s.system.GetClusterId() }

func (s standing) wanted(c Config, now time.Time) bool {
	return s.requested() || !fits(s.keys.GetServed(), c) || old(s.certificate.Leaf, now)
}

// resumable says whether the pending order is of use. That of the cluster before a restore is still that cluster's.
func (s standing) resumable(c Config) bool {
	return fits(s.keys.GetPending(), c) && s.keys.GetPending().GetClusterId() == s.system.GetClusterId()
}

// interrupted says that an attempt has ordered, and has not ended (ACME-3).
func (s standing) interrupted(c Config) bool { return s.resumable(c) && s.row.GetProblem() == "" }

// heldUntil is ACME-5; long ago for a cluster that was not restored.
func (s standing) heldUntil() time.Time {
	if s.requested() || s.keys.GetServed().GetClusterId() == s.system.GetClusterId() {
		return time.Time{}
	}
	return time.Unix(0, s.system.GetRestored().GetRestoredWallTime()).Add(restoredWait)
}

func (s standing) nextAttempt() time.Time { return time.Unix(0, s.row.GetNextAttempt()) }

// due says whether the leader talks to the authority now.
func (s standing) due(c Config, now time.Time) bool {
	return s.possible() && s.wanted(c, now) && now.After(s.heldUntil()) && (s.interrupted(c) || !now.Before(s.nextAttempt()))
}

// wait is the time from the attempt that begins now to the next. A short-lived certificate gets ten before its end.
func (s standing) wait(c Config) time.Duration {
	wait := job.Backoff{Initial: firstWait, Max: longestWait}.Delay(int(s.row.GetAttempts()))
	if s.keys.GetServed().GetDirectory() == c.Directory {
		wait = min(wait, lifetime(s.certificate.Leaf)/30)
	}
	return wait
}

// problem says nothing of a renewal that is only under way.
func (s standing) problem(c Config, now time.Time) error {
	var what string
	switch {
	case s.closed != nil:
		what = fmt.Sprintf("the stored certificate cannot be decrypted (%v)", s.closed)
	case !fits(s.keys.GetServed(), c):
		what = fmt.Sprintf("no certificate yet for %s from %s", strings.Join(c.Hosts, ", "), c.Directory)
	case now.After(s.certificate.Leaf.NotAfter):
		what = "the certificate expired at " + when(s.certificate.Leaf.NotAfter) + ", and clients reject it"
	case s.wanted(c, now) && s.row.GetProblem() != "", s.certificate.Leaf.NotAfter.Sub(now) < lifetime(s.certificate.Leaf)/6:
		what = "the certificate has not been renewed and expires at " + when(s.certificate.Leaf.NotAfter)
	default:
		return nil
	}
	return fmt.Errorf("%s: %s", what, s.outlook(c, now))
}

func (s standing) outlook(c Config, now time.Time) string {
	const sooner = ", or after `pontoon certificate renew`"
	switch {
	case !s.possible():
		return "finalize the upgrade first"
	case now.Before(s.heldUntil()):
		return "this cluster was restored and may be a recovery test, so it orders no certificate before " + when(s.heldUntil()) + sooner
	case s.row.GetProblem() != "":
		return fmt.Sprintf("attempt %d failed: %s; the next is at %s%s", s.row.GetAttempts(), s.row.GetProblem(), when(s.nextAttempt()), sooner)
	case s.interrupted(c):
		return "an order is in progress"
	case now.Before(s.nextAttempt()):
		return "the next attempt is at " + when(s.nextAttempt()) + sooner
	}
	return "the leader will order a certificate shortly, if it has the same settings"
}

func when(t time.Time) string { return t.UTC().Format(time.RFC3339) }
