package backup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// keyAdvice applies if the nodes' key does not decrypt the newest backup.
const keyAdvice = "put the previous key back into backup.encryption.identityfile on every node, as a further line, and restart the " +
	"nodes. If that key is lost, set backup.directory or the backup bucket to a new, empty location, and restart the nodes. " +
	"Keep the old backups: the offline key restores them"

// Problem returns the error that keeps this node, as the leader, from archiving the log or from taking a snapshot.
func (k *Keeper) Problem() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return cmp.Or(k.failures[StepLog], k.failures[StepFull])
}

// report records the result of a step, whose part of the job is in ctx.
func (k *Keeper) report(ctx context.Context, step string, err error, next time.Time) {
	if ctx.Err() != nil || isQuorumError(err) {
		health.Schedule(ctx, time.Time{}, time.Time{})
		return
	}
	if errors.Is(err, crypt.ErrNoKey) {
		err = health.Identify(health.Advise(err, keyAdvice), "wrong-key", "")
	}
	health.Done(ctx, err, next)
	k.mu.Lock()
	defer k.mu.Unlock()
	if step == StepLog && err == nil && k.failures[step] != nil {
		k.logResumed.Store(true)
	}
	k.failures[step] = err
}

func (k *Keeper) clearFailures() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.failures)
}

// reportSchedule reports when the last snapshot was completed, and when the next is due.
func (k *Keeper) reportSchedule(ctx context.Context, s *backupState) {
	var completed, next time.Time
	if last := s.latest(); last != nil && k.cfg.Archive != nil {
		completed = time.Unix(0, last.GetCompleted().GetWallTime())
		next = k.schedule.Next(s.openedAt(last.GetOpened(), k.cfg.Now()))
	}
	health.Schedule(ctx, completed, next)
}
