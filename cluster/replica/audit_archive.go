package replica

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// auditInterval is how often the archived audit log is copied.
	auditInterval = 10 * time.Minute
)

func (m *maintenance) copyAuditLogIfDue(ctx context.Context) error {
	if time.Since(m.auditCopied) < auditInterval {
		return nil
	}
	if err := m.copyAuditLog(ctx); err != nil {
		return err
	}
	m.auditCopied = time.Now()
	return nil
}

// copyAuditLog copies the archived audit log. A segment that only the replica has is queued for deletion if it has expired, and
// is otherwise copied back (REPLICA-11).
func (m *maintenance) copyAuditLog(ctx context.Context) error {
	if err := m.cfg.Admit(ctx); err != nil {
		return err
	}
	cutoff, err := m.auditCutoff(ctx)
	if err != nil {
		return err
	}
	unknown := unknownObjects{term: m.term}
	var copyBackErr error // A full primary store must not stop the copies to the replica.
	err = m.backups.CopyMissing(ctx, objectname.AuditPrefix, func(string) bool { return true }, func(o blobs.Object) error {
		if auditEndsBefore(o.Key, cutoff) {
			return unknown.add(ctx, o)
		}
		if copyBackErr == nil {
			copyBackErr = m.copyAuditBack(ctx, o.Key)
		}
		return nil
	})
	if err == nil {
		err = errors.Join(copyBackErr, unknown.flush(ctx))
	}
	if err != nil {
		return fmt.Errorf("copy the archived audit log: %w", err)
	}
	return nil
}

func (m *maintenance) copyAuditBack(ctx context.Context, name string) error {
	body, err := m.cfg.Replica.Archive.Get(ctx, name)
	if err == nil {
		err = m.cfg.Primary.Archive.Put(ctx, name, body)
	}
	if err != nil && !errors.Is(err, blobs.ErrExists) {
		// The cause is not wrapped, because the advice for a full replica does not apply.
		return fmt.Errorf("copy %s back to the primary store: %s", name, err.Error())
	}
	return nil
}

// auditCutoff returns the time before which audit records have expired.
func (m *maintenance) auditCutoff(ctx context.Context) (cutoff time.Time, err error) {
	err = m.view(ctx, meta.Read{}, func(v *meta.View) error {
		_, keep, err := v.Followers().AuditRetention()
		cutoff = time.Now().Add(-time.Duration(keep))
		return err
	})
	return cutoff, err
}

// auditEndsBefore reports whether name is a segment of the audit log whose last record precedes cutoff.
func auditEndsBefore(name string, cutoff time.Time) bool {
	s, ok := journal.ParseName(path.Base(name))
	return ok && !s.Open && s.To.Before(cutoff)
}
