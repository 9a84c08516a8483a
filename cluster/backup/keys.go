package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// keyCheckInterval is how long RequireKey relies on a successful check.
	keyCheckInterval = time.Minute
	// keyCheckSnapshots is the number of snapshots that CheckKey tries to read.
	keyCheckSnapshots = 3
)

// CheckKey returns crypt.ErrNoKey if archive cannot decrypt the newest snapshot of the cluster that the store returns. It also
// fails if the archive cannot be listed because of an outage. A snapshot that is damaged, deleted or unreadable is no error, because
// only a new snapshot would end that error.
func CheckKey(ctx context.Context, archive blobs.Archive, clusterID string) error {
	all, err := List(ctx, archive, clusterID)
	if errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	all = slices.DeleteFunc(all, func(s Stored) bool { return !s.Complete })
	for _, s := range slices.Backward(all[max(0, len(all)-keyCheckSnapshots):]) {
		switch _, err := archive.Get(ctx, s.Folder+manifestName); {
		case err == nil || errors.Is(err, crypt.ErrDamaged):
			return nil
		case errors.Is(err, crypt.ErrNoKey):
			return health.Advise(fmt.Errorf("this node writes no backups while it cannot read the newest backup: %w", err), keyAdvice)
		}
	}
	return context.Cause(ctx)
}

// RequireKey returns an archive whose Put fails while CheckKey does. A node that lacks the encryption settings of the other
// nodes thus does not continue encrypted backups in plain text or with another key. The second element of each name must be the
// cluster ID.
func RequireKey(archive blobs.Archive) blobs.Archive { return &keyCheckedArchive{Archive: archive} }

type keyCheckedArchive struct {
	blobs.Archive

	mu      sync.Mutex // guards checked
	checked time.Time
}

// Put implements blobs.Archive.
func (a *keyCheckedArchive) Put(ctx context.Context, name string, body []byte) error {
	a.mu.Lock()
	due := time.Since(a.checked) >= keyCheckInterval
	a.mu.Unlock()
	if due {
		_, rest, _ := strings.Cut(name, "/")
		clusterID, _, _ := strings.Cut(rest, "/")
		if err := CheckKey(ctx, a.Archive, strings.TrimSuffix(clusterID, GuestSuffix)); err != nil {
			return err
		}
		a.mu.Lock()
		a.checked = time.Now()
		a.mu.Unlock()
	}
	return a.Archive.Put(ctx, name, body)
}

// CheckLogKey returns crypt.ErrNoKey if the last log segment that Load may need for the target cannot be decrypted. That happens
// if encryption was enabled, or the key was changed, after the snapshot. It leaves all other errors to Load.
func (s *Snapshot) CheckLogKey(ctx context.Context, to Target) error {
	if s.log == nil || (to.Index != 0 && to.Index <= s.manifest.Index) {
		return nil
	}
	all, _ := s.log.Segments(ctx)
	all = slices.DeleteFunc(all, func(l Listed) bool { return l.Last <= s.manifest.Index || (to.Index != 0 && l.First > to.Index) })
	if len(all) == 0 {
		return nil
	}
	if _, err := s.log.Read(ctx, all[len(all)-1]); errors.Is(err, crypt.ErrNoKey) {
		return fmt.Errorf("read log: %w", err)
	}
	return nil
}
