package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/reread"
)

// tlsReloader holds the current TLS configuration and replaces it when its files change. If the files fail to load, the
// current configuration stays in use (API-6).
type tlsReloader struct {
	cfg     TLSConfig
	log     *slog.Logger
	metrics *metrics.Registry
	current atomic.Pointer[tls.Config]
	// clientCAs has the certificates of current.ClientCAs, which cannot list them.
	clientCAs atomic.Pointer[[]*x509.Certificate]

	mu       sync.Mutex // guards the fields below and serializes reloads
	checksum reread.Sum
	loadErr  error
}

func newTLSReloader(cfg TLSConfig, log *slog.Logger, m *metrics.Registry) *tlsReloader {
	return &tlsReloader{cfg: cfg, log: log, metrics: m}
}

// listenerConfig returns the configuration for the listener. Each handshake uses the configuration that is current at
// that time, after passing it through adjust.
func (r *tlsReloader) listenerConfig(adjust func(*tls.ClientHelloInfo, *tls.Config) *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if r.cfg.isChallenge(hello) {
				return r.cfg.challengeConfig(hello)
			}
			return adjust(hello, r.cfg.withLoginCAs(r.current.Load())), nil
		},
	}
}

// reload loads the files even if they have not changed. On error, the current configuration stays in use.
func (r *tlsReloader) reload() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checksum.Changed(r.cfg.files())
	return r.loadLocked()
}

// loadLocked loads the files. The caller must hold mu.
func (r *tlsReloader) loadLocked() error {
	pool, clientCAs, caErr := r.cfg.loadCAs()
	conf, err := r.cfg.load(pool)
	err = cmp.Or(err, caErr)
	r.metrics.HTTP.TLSReloaded(err)
	r.loadErr = err
	if err != nil {
		return err
	}
	r.clientCAs.Store(&clientCAs)
	r.current.Store(conf)
	if at := certificateExpiry(conf); !at.IsZero() && time.Now().After(at) {
		r.log.Warn("certificate has expired", "file", r.cfg.CertFile, "expired", at)
	}
	return nil
}

// watch polls the files for changes until ctx is done.
func (r *tlsReloader) watch(ctx context.Context) {
	tick := time.NewTicker(orDefault(r.cfg.ReloadInterval, defaultReloadInterval))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			r.reloadIfChanged()
		}
	}
}

func (r *tlsReloader) reloadIfChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.checksum.Changed(r.cfg.files()) {
		return
	}
	if err := r.loadLocked(); err != nil {
		r.log.Error("changed TLS files cannot be used; the previous ones stay in use", "error", err)
		return
	}
	r.log.Info("TLS files read again", "expires", certificateExpiry(r.current.Load()))
}

// certificateExpiry returns the expiry time of the certificate in conf, or the zero time if conf has no certificate from
// a file.
func certificateExpiry(conf *tls.Config) time.Time {
	if conf == nil || len(conf.Certificates) == 0 || conf.Certificates[0].Leaf == nil {
		return time.Time{}
	}
	return conf.Certificates[0].Leaf.NotAfter
}
