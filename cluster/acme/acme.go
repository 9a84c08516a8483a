// Package acme obtains the registry's public TLS certificate from an ACME CA (RFC 8555), using the TLS-ALPN-01 challenge
// (RFC 8737).
//
// The leader places the orders, and every node serves the certificate. The keys, the certificate and the pending
// challenges are stored encrypted in one row of the metadata store.
//
// # Guarantees
//
//   - ACME-1: A challenge is committed before the CA is asked to validate it, so any node can respond to it.
//   - ACME-2: An attempt and the delay after it are committed before the attempt starts, so no restart or election
//     shortens the delay.
//   - ACME-3: An order and its key are committed before the order is finalized, so the next leader completes it and
//     places no second order.
//   - ACME-4: A node serves the certificate in its local state without a quorum and without the CA. It first syncs that
//     state to disk.
//   - ACME-5: A restored cluster, which may be a recovery test, does not contact the CA for an hour unless the operator
//     requests a renewal.
//   - ACME-6: A certificate is renewed at a random time in the window that the CA suggests (RFC 9773), but at the latest
//     when a sixth of its lifetime remains. Without a window, it is renewed when a third remains, or half if it is
//     short-lived.
//   - ACME-7: An account that the CA has deactivated or does not know is replaced. The old key is kept until the new account
//     exists.
//
// # Non-guarantees
//
//   - Other challenge types, and therefore wildcard certificates, are not supported.
//   - The package neither revokes certificates nor detects a revocation, unless the CA moves the renewal window.
//   - Orders do not name the certificate that they replace, because the ACME library cannot send that field.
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
	"github.com/pontoon-registry/pontoon/meta/health"
)

// pollInterval is how often a node reads the ACME row from its local state.
const pollInterval = 5 * time.Second

// Sealer encrypts and decrypts stored secrets with the cluster secret.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	// Unseal reports stale if the data was encrypted with a secret other than the current one.
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config specifies the certificate to order and the CA. Fields are required unless noted otherwise.
type Config struct {
	// Directory is the CA's directory URL. Email is the optional contact address for a new account.
	Directory, Email string
	// Hosts lists lowercase DNS names. If it is empty, nothing is ordered, but stored keys are still re-encrypted after a
	// secret rotation.
	Hosts []string
	// Roots returns the root certificates that verify the CA's HTTPS server. A nil pool means the system roots.
	Roots func() *x509.CertPool
	// KeyID and HMACKey are the optional external account binding for a new account. It is used only if KeyID is set.
	KeyID   string
	HMACKey func() ([]byte, error)

	Ledger meta.Ledger
	Sealer Sealer
	Log    *slog.Logger
}

// Keeper serves the certificate on one node, and orders it while the node is the leader. It is safe for concurrent use.
type Keeper struct {
	cfg    Config
	now    func() time.Time
	served atomic.Pointer[tls.Certificate]
	// synced is the newest revision of the row that is known to be durable on this node.
	synced atomic.Uint64
	// info is owned by Lead.
	info infoSchedule

	mu   sync.Mutex // guards last, and serializes writes to served
	last state
}

// Open returns a Keeper with the certificate from the local state (ACME-4). It makes no network calls, and there is
// nothing to close.
func Open(ctx context.Context, c Config) *Keeper {
	k := &Keeper{cfg: c, now: time.Now}
	_, _ = k.load(ctx, meta.Read{Local: true}) // a new node has no state yet
	return k
}

// On reports whether certificates are ordered.
func (k *Keeper) On() bool { return len(k.cfg.Hosts) > 0 }

// Run reloads the certificate from the local state periodically, until ctx is done.
func (k *Keeper) Run(ctx context.Context) error {
	for k.On() && pace.Wait(ctx, pollInterval) {
		_, err := k.load(ctx, meta.Read{Local: true}) // after an error, the previous certificate stays in use
		health.Done(ctx, err, time.Now().Add(pollInterval))
	}
	return nil
}

// Certificate returns the certificate to serve, with Leaf set, or nil if none has been issued yet.
func (k *Keeper) Certificate() *tls.Certificate { return k.served.Load() }

// Challenge returns the TLS-ALPN-01 certificate for host, or an error if no challenge is pending for it (ACME-1).
func (k *Keeper) Challenge(ctx context.Context, host string) (*tls.Certificate, error) {
	host = strings.ToLower(host)
	for _, read := range []meta.Read{{}, {Local: true}} { // without a leader, fall back to the local state
		s, err := k.load(ctx, read)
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

// Check is a health check. It returns an error if the certificate is missing, or its renewal has failed or is overdue.
func (k *Keeper) Check(ctx context.Context) error {
	if !k.On() {
		return nil
	}
	s, err := k.load(ctx, meta.Read{Local: true})
	if err != nil {
		return nil // other health checks report an unreadable state
	}
	if err := s.problem(k.cfg, k.now()); err != nil {
		return fmt.Errorf("http.tls.letsencrypt: %w", err)
	}
	return nil
}

// load reads the ACME row and starts serving its certificate.
func (k *Keeper) load(ctx context.Context, read meta.Read) (s state, err error) {
	err = k.cfg.Ledger.View(ctx, read, func(v *meta.View) (err error) {
		if s.system, err = v.System(); err == nil {
			s.row, err = v.Acme()
		}
		// Make the certificate durable before serving it (ACME-4). A disk error is reported elsewhere and must not
		// prevent serving.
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
	if k.last.unsealErr == nil && bytes.Equal(s.row.GetSealed(), k.last.row.GetSealed()) {
		s.secrets = k.last.secrets // even if its secret has been removed since: the leader encrypts it again
	} else {
		s.secrets = unseal(k.cfg.Sealer, s.row.GetSealed())
	}
	if s.row.GetRevision() >= k.last.row.GetRevision() {
		k.last = s
		if s.certificate != nil {
			k.served.Store(s.certificate)
		}
	}
	return s, nil
}
