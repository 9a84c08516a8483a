package trust

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

const (
	// The certificate is checked every expiryCheckInterval. Warnings start at most expiryWarn before it expires, and
	// repeat every expiryRepeat.
	expiryCheckInterval = time.Hour
	expiryWarn          = 30 * 24 * time.Hour
	expiryRepeat        = 24 * time.Hour
)

// WatchExpiry logs warnings before an operator-provided certificate expires, until ctx is canceled. It returns
// immediately for a derived certificate, which is renewed automatically.
func (t *Trust) WatchExpiry(ctx context.Context, log *slog.Logger) error {
	if !t.Claims() {
		return nil
	}
	tick := time.NewTicker(expiryCheckInterval)
	defer tick.Stop()
	var lastWarned time.Time
	for {
		now := t.now()
		if level, text := expiryWarning(t.operator.Load(), now); text != "" && now.Sub(lastWarned) >= expiryRepeat {
			log.Log(ctx, level, text)
			lastWarned = now
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Expiring returns the warning that WatchExpiry would log, or nil if there is none.
func (t *Trust) Expiring() error {
	if !t.Claims() {
		return nil
	}
	if _, text := expiryWarning(t.operator.Load(), t.now()); text != "" {
		return errors.New(text)
	}
	return nil
}

// Expiring returns the expiry warning that a node with these files would log. It returns nil if the files are invalid,
// which Examine reports.
func (c OperatorCA) Expiring(now time.Time) error {
	if o, err := readOperatorCA(c, now); err == nil {
		if _, text := expiryWarning(o, now); text != "" {
			return errors.New(text)
		}
	}
	return nil
}

// expiryWarning returns a message if the certificate or a CA in its chain expires within 30 days, or within a third of
// the certificate's lifetime if that is shorter.
func expiryWarning(o *operatorCerts, now time.Time) (slog.Level, string) {
	leaf, left := o.leaf.Leaf, o.expires.Sub(now)
	subject, advice := "cluster.tls.certificate for "+o.name, "replace the file; it is reloaded automatically"
	if o.expires.Before(leaf.NotAfter) {
		subject, advice = "a CA in the chain of cluster.tls.certificate for "+o.name,
			"replace that file and, for a root CA, cluster.tls.ca on every node; both are reloaded automatically"
	}
	switch {
	case left <= 0:
		return slog.LevelError, fmt.Sprintf("%s expired at %s: the other nodes reject this node; %s",
			subject, o.expires.Format(time.RFC3339), advice)
	case left < min(expiryWarn, leaf.NotAfter.Sub(leaf.NotBefore)/3):
		return slog.LevelWarn, fmt.Sprintf("%s expires in %s: %s", subject, left.Round(time.Hour), advice)
	}
	return 0, ""
}
