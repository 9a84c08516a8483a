package api

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"
)

const (
	// peerLogInterval is the length of the period in which a peer is logged at most once.
	peerLogInterval = time.Hour
	// maxLoggedPeers is the maximum number of peers that are logged in one period.
	maxLoggedPeers = 32
)

// peerLog logs one fixed message about peers at a limited rate, regardless of how many peers connect and how often. It is
// safe for concurrent use.
type peerLog struct {
	log     *slog.Logger
	level   slog.Level
	message string

	mu          sync.Mutex // guards the fields below
	periodStart time.Time
	logged      map[string]bool
}

func newPeerLog(log *slog.Logger, level slog.Level, message string) *peerLog {
	return &peerLog{log: log, level: level, message: message}
}

func (l *peerLog) report(peer net.Addr, attrs ...any) {
	address, _, err := net.SplitHostPort(peer.String())
	if err != nil {
		address = peer.String()
	}
	if l.allow(address) {
		l.log.Log(context.Background(), l.level, l.message, append([]any{"address", address}, attrs...)...)
	}
}

// allow reports whether address may be logged now, and if so marks it as logged.
func (l *peerLog) allow(address string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.logged == nil || now.Sub(l.periodStart) >= peerLogInterval {
		l.periodStart, l.logged = now, map[string]bool{}
	}
	if l.logged[address] || len(l.logged) >= maxLoggedPeers {
		return false
	}
	l.logged[address] = true
	return true
}
