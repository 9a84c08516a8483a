package api

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/reread"
)

// keyring holds the TLS configuration in use and replaces it when its files change (API-6).
type keyring struct {
	cfg     TLSConfig
	log     *slog.Logger
	metrics *metrics.Registry
	current atomic.Pointer[tls.Config]

	mu    sync.Mutex // guards the rest, and that one reload runs at a time
	seen  reread.Sum
	fault error
}

func newKeyring(cfg TLSConfig, log *slog.Logger, m *metrics.Registry) *keyring {
	return &keyring{cfg: cfg, log: log, metrics: m}
}

// config is for the listener: every handshake takes the configuration of its moment, as offer changes it.
func (k *keyring) config(offer func(*tls.ClientHelloInfo, *tls.Config) *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if k.cfg.challenged(hello) {
				return k.cfg.challenge(hello)
			}
			return offer(hello, k.current.Load()), nil
		},
	}
}

// reload reads the files and uses them, or keeps what there is and answers why.
func (k *keyring) reload() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen.Changed(k.cfg.files())
	return k.read()
}

// read is for whoever holds mu.
func (k *keyring) read() error {
	conf, err := k.cfg.load()
	k.metrics.HTTP.TLSReloaded(err)
	if k.fault = err; err != nil {
		return err
	}
	k.current.Store(conf)
	if at := expiry(conf); !at.IsZero() && time.Now().After(at) {
		k.log.Warn("certificate has expired", "file", k.cfg.CertFile, "expired", at)
	}
	return nil
}

// watch looks at the files until ctx ends.
func (k *keyring) watch(ctx context.Context) {
	tick := time.NewTicker(or(k.cfg.ReloadInterval, defaultReload))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			k.look()
		}
	}
}

func (k *keyring) look() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.seen.Changed(k.cfg.files()) {
		return
	}
	if err := k.read(); err != nil {
		k.log.Error("changed TLS files cannot be used; the previous ones stay in use", "error", err)
		return
	}
	k.log.Info("TLS files read again", "expires", expiry(k.current.Load()))
}

// expiry answers when the certificate of conf ends; zero when it comes from elsewhere.
func expiry(conf *tls.Config) time.Time {
	if conf == nil || len(conf.Certificates) == 0 || conf.Certificates[0].Leaf == nil {
		return time.Time{}
	}
	return conf.Certificates[0].Leaf.NotAfter
}
