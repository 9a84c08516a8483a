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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Lead is the leader's duty. Its errors are the ledger's: those of the authority go into the row.
func (k *Keeper) Lead(ctx context.Context) error {
	if !k.On() {
		if s, err := k.look(ctx, meta.Read{}); err == nil && len(s.row.GetSealed()) == 0 {
			<-ctx.Done() // only a leader seals one
		}
	}
	// The first wait lets the balancer find the nodes of a new cluster ready, or the last leader dead.
	for ok := pace.Sleep(ctx, lookEvery); ok; ok = pace.Wait(ctx, lookEvery) {
		if err := k.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step may decide by an old state: the ledger refuses the write with which each attempt begins.
func (k *Keeper) step(ctx context.Context) error {
	s, err := k.look(ctx, meta.Read{Local: true})
	if err != nil {
		return err
	}
	due := k.On() && s.due(k.cfg, k.now())
	if !due && !k.stale(s) {
		return nil
	}
	a := &attempt{Keeper: k, before: s, row: proto.CloneOf(s.row), keys: &metav1.AcmeKeys{}}
	if proto.Merge(a.keys, s.keys); due {
		return a.run(ctx)
	}
	return a.save(ctx, "")
}

// stale says whether the row is to be sealed anew, since the cluster's secret was rotated.
func (k *Keeper) stale(s standing) bool {
	if s.keys == nil || !s.possible() {
		return false
	}
	_, stale, err := k.cfg.Sealer.Unseal(purpose, s.row.GetSealed())
	return stale || err != nil
}

// attempt is one try for a certificate, with the row as it will be written next.
type attempt struct {
	*Keeper
	before standing
	row    *metav1.Acme
	keys   *metav1.AcmeKeys
}

func (a *attempt) run(ctx context.Context) error {
	counted, err := a.begin(ctx)
	if err != nil {
		return err
	}
	chain, err := a.obtain(ctx, counted)
	if _, ours := errors.AsType[*meta.Error](err); ours || ctx.Err() != nil {
		return err
	}
	if err != nil {
		return a.fail(ctx, err)
	}
	return a.finish(ctx, chain)
}

// begin counts the attempt (ACME-2), unless it only goes on with an order before the next one is due.
func (a *attempt) begin(ctx context.Context) (counted bool, err error) {
	if a.keys.GetAccountKey() == nil {
		if a.keys.AccountKey, err = newKey(); err != nil {
			return false, err
		}
	}
	if !a.before.resumable(a.cfg) {
		a.keys.Pending = nil
	}
	if counted = !a.now().Before(a.before.nextAttempt()); counted {
		a.row.Attempts++
		a.row.NextAttempt, a.row.Problem = a.now().Add(a.before.wait(a.cfg)).UnixNano(), ""
	}
	return counted, a.save(ctx, "")
}

func (a *attempt) fail(ctx context.Context, why error) error {
	if final(why) {
		a.keys.Pending = nil
	}
	// These are the authority's words, and they reach terminals.
	a.row.Problem = fmt.Sprintf("%.1000s", strings.Join(strings.FieldsFunc(strings.ToValidUTF8(why.Error(), "?"), unicode.IsControl), " "))
	a.row.NextAttempt = max(a.row.GetNextAttempt(), a.now().Add(retryAfter(why)).UnixNano())
	a.cfg.Log.Warn("failed to obtain a certificate from the ACME CA", "attempt", a.row.GetAttempts(), "error", why, "next", time.Unix(0, a.row.GetNextAttempt()))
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
	if !old(c.Leaf, a.now()) { // else a clock is wrong, and the waits go on growing
		a.row.Attempts = 0
		a.row.NextAttempt = min(a.row.GetNextAttempt(), a.now().Add(lifetime(c.Leaf)/3).UnixNano())
	}
	if err := a.save(ctx, fmt.Sprintf("serial %x until %s", c.Leaf.SerialNumber, when(c.Leaf.NotAfter))); err != nil {
		return err
	}
	a.cfg.Log.Info("obtained a certificate from the ACME CA", "hosts", order.GetHosts(), "expires", c.Leaf.NotAfter)
	return nil
}

// save writes the row; issued is for the event of a new certificate.
func (a *attempt) save(ctx context.Context, issued string) error {
	plain, err := proto.Marshal(a.keys)
	if err != nil {
		return err
	}
	if a.row.Sealed, err = a.cfg.Sealer.Seal(purpose, plain); err != nil {
		return err
	}
	_, err = job.Propose(ctx, a.cfg.Ledger, "system:acme", &metav1.Command{
		Kind: &metav1.Command_PutAcme{PutAcme: &metav1.PutAcme{Acme: proto.CloneOf(a.row), Issued: issued}},
	})
	a.row.Revision++
	return err
}
