// Package acme gets the certificate that clients see from an authority (RFC 8555), by the challenge TLS-ALPN-01 (RFC 8737).
// The leader orders, and every node serves. Keys, certificate and pending challenges are one sealed row of the ledger.
//
//	ACME-1  A challenge is in the ledger before the authority is asked to try it, so any node answers it.
//	ACME-2  An attempt, and the wait after it, are in the ledger before it begins: no restart or election brings the next one forward.
//	ACME-3  An order and its key are in the ledger before it is finalized: the next leader finishes it and makes no second one.
//	ACME-4  A node serves what its own state has, without a quorum and without the authority. It syncs that first.
//	ACME-5  A restored cluster, which may be a drill, asks nothing for an hour unless its operator says so.
//
// It knows no other challenge, and so no wildcards. It revokes nothing, and does not notice a revocation.
package acme

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	protocol "golang.org/x/crypto/acme"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

// lookEvery is how often a node looks at its own state.
const lookEvery = 5 * time.Second

// Sealer keeps what the ledger holds from whoever lacks the cluster's secret.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	// Unseal says stale when another secret seals by now.
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config says what is ordered, and where. All is required unless it says otherwise.
type Config struct {
	// Directory is the authority's URL. Email is the contact of a new account, or empty.
	Directory, Email string
	// Hosts are DNS names in lower case. Without any nothing is ordered, and what was stays sealed with the current secret.
	Hosts []string
	// Roots answers whom the directory's own certificate must be from; nil is the system's.
	Roots func() *x509.CertPool
	// KeyID and HMACKey bind a new account to an external one; without KeyID none is bound.
	KeyID   string
	HMACKey func() ([]byte, error)

	Ledger meta.Ledger
	Sealer Sealer
	Log    *slog.Logger
}

// Keeper is one node's part. Safe for concurrent use.
type Keeper struct {
	cfg    Config
	now    func() time.Time
	served atomic.Pointer[tls.Certificate]
	// synced is a revision of the row that a crash does not take from this node.
	synced atomic.Uint64

	mu   sync.Mutex // guards last, and who writes served
	last standing
}

// Open takes the certificate that this node's state has (ACME-4). It asks nobody, and there is nothing to close.
func Open(ctx context.Context, c Config) *Keeper {
	k := &Keeper{cfg: c, now: time.Now}
	_, _ = k.look(ctx, meta.Read{Local: true}) // a new node has no state yet
	return k
}

// On says whether certificates are ordered.
func (k *Keeper) On() bool { return len(k.cfg.Hosts) > 0 }

// Run follows the ledger until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	for k.On() && pace.Wait(ctx, lookEvery) {
		_, _ = k.look(ctx, meta.Read{Local: true}) // what it has served stays
	}
	return nil
}

// Certificate answers the one to serve, with its Leaf; nil before the first.
func (k *Keeper) Certificate() *tls.Certificate { return k.served.Load() }

// Challenge answers the certificate that proves control of a host, while an order waits for that (ACME-1).
func (k *Keeper) Challenge(ctx context.Context, host string) (*tls.Certificate, error) {
	host = strings.ToLower(host)
	for _, read := range []meta.Read{{}, {Local: true}} { // without a leader, what this node has is better than nothing
		s, err := k.look(ctx, read)
		if token := s.keys.GetPending().GetTokens()[host]; err == nil && token != "" {
			key, err := parseKey(s.keys.GetAccountKey())
			if err != nil {
				return nil, err
			}
			proof, err := (&protocol.Client{Key: key}).TLSALPN01ChallengeCert(token, host)
			return &proof, err
		}
	}
	return nil, errors.New("no ACME challenge is pending for that name")
}

// Check answers what an operator should know: a certificate is lacking, or its renewal has failed or is late.
func (k *Keeper) Check(ctx context.Context) error {
	if !k.On() {
		return nil
	}
	s, err := k.look(ctx, meta.Read{Local: true})
	if err != nil {
		return nil // other checks tell of a node without a state
	}
	if err := s.problem(k.cfg, k.now()); err != nil {
		return fmt.Errorf("http.tls.letsencrypt: %w", err)
	}
	return nil
}

// look reads the row, and serves its certificate from now on.
func (k *Keeper) look(ctx context.Context, read meta.Read) (s standing, err error) {
	err = k.cfg.Ledger.View(ctx, read, func(v *meta.View) (err error) {
		if s.system, err = v.System(); err == nil {
			s.row, err = v.Acme()
		}
		// ACME-4. A disk that fails is told of elsewhere, and is no reason not to serve.
		if revision := s.row.GetRevision(); revision > k.synced.Load() && v.Sync() == nil {
			k.synced.Store(revision)
		}
		return err
	})
	if err != nil {
		return s, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.last.closed == nil && bytes.Equal(s.row.GetSealed(), k.last.row.GetSealed()) {
		s.opened = k.last.opened // also if its secret is gone since: the leader seals it anew
	} else {
		s.opened = open(k.cfg.Sealer, s.row.GetSealed())
	}
	if s.row.GetRevision() >= k.last.row.GetRevision() {
		if k.last = s; s.certificate != nil {
			k.served.Store(s.certificate)
		}
	}
	return s, nil
}
