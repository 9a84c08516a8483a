package trust

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

const (
	// expiryLook is how often the certificate is looked at, expiryWarn for how
	// long before its end an operator is told, at most once in expiryRepeat.
	expiryLook   = time.Hour
	expiryWarn   = 30 * 24 * time.Hour
	expiryRepeat = 24 * time.Hour
)

// WatchExpiry tells the log in time of a certificate that only the operator can renew, until ctx ends. A
// derived one renews itself.
func (t *Trust) WatchExpiry(ctx context.Context, log *slog.Logger) error {
	if !t.Claims() {
		return nil
	}
	tick := time.NewTicker(expiryLook)
	defer tick.Stop()
	var said time.Time
	for {
		now := t.now()
		if level, text := expiryWarning(t.operator.Load(), now); text != "" && now.Sub(said) >= expiryRepeat {
			log.Log(ctx, level, text)
			said = now
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Expiring answers what WatchExpiry tells the log.
func (t *Trust) Expiring() error {
	if !t.Claims() {
		return nil
	}
	if _, text := expiryWarning(t.operator.Load(), t.now()); text != "" {
		return errors.New(text)
	}
	return nil
}

// Expiring answers what a node with these files would tell of their end. That they cannot be read is for Examine to say.
func (c OperatorCA) Expiring(now time.Time) error {
	if o, err := readOperatorCA(c, now); err == nil {
		if _, text := expiryWarning(o, now); text != "" {
			return errors.New(text)
		}
	}
	return nil
}

// expiryWarning speaks up in the last third of a certificate's life, at most 30 days before its end or that of an
// authority above it.
func expiryWarning(o *operated, now time.Time) (slog.Level, string) {
	leaf, left := o.leaf.Leaf, o.ends.Sub(now)
	what, advice := "cluster.tls.certificate for "+o.name, "replace the file; it is reloaded automatically"
	if o.ends.Before(leaf.NotAfter) {
		what, advice = "a CA in the chain of cluster.tls.certificate for "+o.name,
			"replace that file and, for a root CA, cluster.tls.ca on every node; both are reloaded automatically"
	}
	switch {
	case left <= 0:
		return slog.LevelError, fmt.Sprintf("%s expired at %s: the other nodes reject this node; %s", what, o.ends.Format(time.RFC3339), advice)
	case left < min(expiryWarn, leaf.NotAfter.Sub(leaf.NotBefore)/3):
		return slog.LevelWarn, fmt.Sprintf("%s expires in %s: %s", what, left.Round(time.Hour), advice)
	}
	return 0, ""
}
