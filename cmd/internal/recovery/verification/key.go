package verification

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// keyInterval is how often a node reads its identity file.
const keyInterval = 10 * time.Second

// WatchKey is a job of every node. It reports if the keys that read returns do not decrypt the newest snapshot in the archive, before
// the node needs them as the leader. After a success, it sends no request until the keys change.
func WatchKey(ctx context.Context, stored blobs.Archive, read func() (crypt.Keys, error), clusterID func() string) error {
	var accepted []string
	for pace.Wait(ctx, keyInterval) {
		keys, err := read()
		public := publicKeys(keys)
		unchanged := accepted != nil && slices.Equal(public, accepted)
		if err != nil || unchanged || clusterID() == "" {
			health.Done(ctx, err, time.Now().Add(keyInterval))
			continue
		}
		checkCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err = backup.CheckKey(checkCtx, keys.Archive(stored), clusterID())
		cancel()
		switch {
		case err == nil && !keys.Encrypts():
			return nil // There is no file to watch.
		case err == nil:
			accepted = public
		case !errors.Is(err, crypt.ErrNoKey): // The leader's jobs report an outage.
			health.Schedule(ctx, time.Time{}, time.Now().Add(keyInterval))
			continue
		}
		health.Done(ctx, err, time.Now().Add(keyInterval))
	}
	return nil
}
