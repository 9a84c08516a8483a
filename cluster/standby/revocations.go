package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
)

// revocationInterval is how often the replica is checked for revocations. It records one before its log has it, so a state is served
// for revocationGrace without it.
const revocationInterval, revocationGrace = 10 * time.Second, 30 * time.Second

// revocationWatch is the result of the last check for revocations.
type revocationWatch struct {
	// awaited is the wall time of the oldest revocation that the state is known to lack, or 0. It is due at deadline.
	awaited  int64
	deadline time.Time
	// checked is when the check ran, err is its error, and revoked is the wall time of the state's last revocation then.
	checked time.Time
	err     error
	revoked int64
}

// watchRevocations checks for revocations if that is due, and returns the error of the last check. The caller must hold s.working.
func (s *Standby) watchRevocations(ctx context.Context, following bool) error {
	if s.cfg.AwaitedRevocation == nil || s.current == nil {
		return nil
	}
	v := s.current.View()
	defer v.Close()
	clock, _, _ := v.Timelines() // AwaitedRevocation returns the error.
	w, revoked := s.revocations, clock.GetRevokedWallTime()
	if clock.GetIndex() == 0 { // Below command version 12, any entry may be a revocation.
		revoked = clock.GetWallTime()
	}
	mayHaveArrived := w.awaited != 0 && revoked != w.revoked
	if !mayHaveArrived && time.Since(w.checked) < revocationInterval {
		return w.err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	missing, err := s.cfg.AwaitedRevocation(ctx, s.writer, v)
	// A later revocation must not postpone the deadline of an earlier one, and an unmounted or replaced store must not end it.
	isPending := revoked < w.awaited && (missing != 0 || err != nil || !following)
	if !isPending && missing != w.awaited {
		w.awaited, w.deadline = missing, time.Now()
		if !w.checked.IsZero() { // A node that has not served yet needs no grace.
			w.deadline = w.deadline.Add(revocationGrace)
		}
	}
	w.checked, w.err, w.revoked = time.Now(), nil, revoked
	if err != nil {
		w.err = fmt.Errorf("cannot check for later revocations: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revocations = w
	return w.err
}

// checkDeadline returns an error if a revocation is overdue (STANDBY-9).
func (w revocationWatch) checkDeadline() error {
	if w.awaited == 0 || time.Now().Before(w.deadline) {
		return nil
	}
	return refusal.Unavailable(
		"the standby site lacks the primary site's change of access at %s, and serves only with standby.ignorerevocations",
		time.Unix(0, w.awaited).UTC().Format(time.RFC3339))
}
