package acme

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Lead is the leader job that orders and renews the certificate. It returns only errors of the metadata store. Errors of
// the CA are recorded in the row.
func (k *Keeper) Lead(ctx context.Context) error {
	if !k.On() {
		if s, err := k.load(ctx, meta.Read{}); err == nil && len(s.row.GetSealed()) == 0 {
			return nil // only a leader writes the row, so it stays empty
		}
	}
	health.Watch(ctx, k.Check)
	// The first delay gives the load balancer time to see that a new cluster's nodes are ready, or that the previous
	// leader is down.
	for ok := pace.Sleep(ctx, pollInterval); ok; ok = pace.Wait(ctx, pollInterval) {
		if err := k.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step starts an attempt, updates the renewal window or re-encrypts the row if that is due. A stale read is safe: every
// attempt starts with a write, which the state machine rejects if the row has changed.
func (k *Keeper) step(ctx context.Context) error {
	s, err := k.load(ctx, meta.Read{Local: true})
	if err != nil {
		return err
	}
	health.Allow(ctx, requestTimeout)
	due, renewal := k.On() && s.due(k.cfg, k.now()), k.checkRenewalInfo(ctx, s)
	if !due && renewal == nil && !k.needsReseal(s) {
		var issued time.Time
		if s.certificate != nil {
			issued = s.certificate.Leaf.NotBefore
		}
		health.Schedule(ctx, issued, time.Now().Add(pollInterval))
		return nil
	}
	health.Progress(ctx)
	a := &attempt{Keeper: k, before: s, row: proto.CloneOf(s.row), keys: &metav1.AcmeKeys{}}
	proto.Merge(a.keys, s.keys)
	if due {
		return a.run(ctx)
	}
	if renewal != nil {
		a.keys.Served.Renewal = renewal
	}
	if err = a.save(ctx, ""); err != nil {
		k.info = infoSchedule{} // request the window again
	}
	return err
}

// needsReseal reports whether the row must be re-encrypted because the cluster secret was rotated.
func (k *Keeper) needsReseal(s state) bool {
	if s.keys == nil || !s.supported() {
		return false
	}
	_, stale, err := k.cfg.Sealer.Unseal(sealPurpose, s.row.GetSealed())
	return stale || err != nil
}

// attempt is one attempt to obtain a certificate. row and keys hold the values that save writes next.
type attempt struct {
	*Keeper
	before state
	row    *metav1.Acme
	keys   *metav1.AcmeKeys
}

func (a *attempt) run(ctx context.Context) error {
	counted, err := a.begin(ctx)
	if err != nil {
		return err
	}
	health.Allow(ctx, attemptTimeout)
	chain, err := a.obtain(ctx, counted)
	if _, isLedgerErr := errors.AsType[*meta.Error](err); isLedgerErr || ctx.Err() != nil {
		return err
	}
	if err != nil {
		return a.fail(ctx, err)
	}
	return a.finish(ctx, chain)
}

// begin records the attempt and the next delay (ACME-2). Resuming an order before the next attempt is due does not count
// as an attempt.
func (a *attempt) begin(ctx context.Context) (counted bool, err error) {
	if a.keys.GetAccountKey() == nil {
		if a.keys.AccountKey, err = newKey(); err != nil {
			return false, err
		}
	}
	if !a.before.resumable(a.cfg) {
		a.keys.Pending = nil
	}
	counted = !a.now().Before(a.before.nextAttempt())
	if counted {
		a.row.Attempts++
		a.row.NextAttempt, a.row.Problem = a.now().Add(a.before.retryDelay(a.cfg)).UnixNano(), ""
	}
	return counted, a.save(ctx, "")
}

func (a *attempt) fail(ctx context.Context, cause error) error {
	if isPermanent(cause) {
		a.keys.Pending = nil
	}
	// The text comes from the CA and is printed on terminals, so sanitize it.
	parts := strings.FieldsFunc(strings.ToValidUTF8(cause.Error(), "?"), unicode.IsControl)
	a.row.Problem = fmt.Sprintf("%.1000s", strings.Join(parts, " "))
	a.row.NextAttempt = max(a.row.GetNextAttempt(), a.now().Add(retryAfter(cause)).UnixNano())
	a.cfg.Log.Warn("failed to obtain a certificate from the ACME CA",
		"attempt", a.row.GetAttempts(), "error", cause, "next", time.Unix(0, a.row.GetNextAttempt()))
	return a.save(ctx, "")
}

func (a *attempt) finish(ctx context.Context, chain [][]byte) error {
	order := a.keys.GetPending()
	order.Chain, order.Tokens, a.keys.Pending = chain, nil, nil
	c, err := certificateOf(order)
	if err != nil {
		return a.fail(ctx, fmt.Errorf("read the certificate: %w", err))
	}
	a.keys.Served, a.row.RequestedIn = order, ""
	// Let the delays keep growing if the new certificate nears its expiry, which means a wrong clock, or if the CA asks to
	// renew each certificate as soon as it has issued it.
	if !nearsExpiry(c.Leaf, a.now()) && !a.before.suggestsEarlyRenewal(a.now()) {
		a.row.Attempts = 0
		a.row.NextAttempt = min(a.row.GetNextAttempt(), a.now().Add(lifetime(c.Leaf)/3).UnixNano())
	}
	if err := a.save(ctx, fmt.Sprintf("serial %x until %s", c.Leaf.SerialNumber, formatTime(c.Leaf.NotAfter))); err != nil {
		return err
	}
	a.cfg.Log.Info("a certificate came from the ACME CA", "hosts", order.GetHosts(), "expires", c.Leaf.NotAfter)
	return nil
}

// save encrypts and writes the row. issued describes a newly issued certificate for the event log, or is empty.
func (a *attempt) save(ctx context.Context, issued string) error {
	plain, err := proto.Marshal(a.keys)
	if err != nil {
		return err
	}
	if a.row.Sealed, err = a.cfg.Sealer.Seal(sealPurpose, plain); err != nil {
		return err
	}
	_, err = job.Propose(ctx, a.cfg.Ledger, "system:acme", &metav1.Command{
		Kind: &metav1.Command_PutAcme{PutAcme: &metav1.PutAcme{Acme: proto.CloneOf(a.row), Issued: issued}},
	})
	a.row.Revision++
	return err
}
