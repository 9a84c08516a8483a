package outdated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// positionInterval is how often the leader stores a changed position. lastWriteTimeout limits the write when it steps down.
	positionInterval, lastWriteTimeout = 2 * time.Second, 500 * time.Millisecond
	// archiveDelay is how long the position is left to a log archive in the primary store that does not advance.
	archiveDelay = 6 * time.Second
	// reviewInterval is how often the leader of an outdated cluster checks which location is the newest.
	reviewInterval = 10 * time.Second
	// maxTickBytes limits the entries that are read to see whether the cluster is idle.
	maxTickBytes = 16 << 10
)

// positionName returns the name of the object with a cluster's position. It must never change.
func positionName(clusterID string) string { return "pontoon-position-" + clusterID + ".json" }

// readPosition returns the stored position and its version. The position is zero if it is missing or damaged.
func readPosition(ctx context.Context, objects blobs.Objects, clusterID string) (p backup.Position, version string, err error) {
	body, version, err := objects.Get(ctx, positionName(clusterID))
	if err != nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
		return p, "", fmt.Errorf("read the cluster's position in the store: %w", err)
	}
	if json.Unmarshal(body, &p) != nil {
		p = backup.Position{}
	}
	return p, version, nil
}

// Lead is the leader job that reports the pause, and keeps the cluster's position in the primary store. archived returns the
// progress of the log archive in that store. It is nil if the log is not archived there.
func (g *Guard) Lead(ctx context.Context, archived func() backup.Archived) error {
	health.Watch(ctx, g.problem)
	health.Schedule(ctx, time.Time{}, time.Time{})
	w := positionWriter{Guard: g}
	reviewed, lastArchived := time.Now(), time.Now()
	for pace.Wait(ctx, positionInterval) {
		if s := g.state.Load(); s.cause != "" && !s.cause.isTakeover() && time.Since(reviewed) >= reviewInterval {
			health.Done(ctx, g.compare(ctx, readTimeout, g.cfg.Locations()), time.Time{})
			reviewed = time.Now()
			continue
		}
		if archived != nil {
			if a := archived(); a.Time.After(lastArchived) {
				lastArchived, w.stored = a.Time, max(w.stored, a.Through)
			}
		}
		var err error
		if archived == nil || time.Since(lastArchived) > archiveDelay {
			err = w.write(ctx, readTimeout)
		}
		health.Done(ctx, health.Advise(err, "check that the store is mounted or reachable, and has free space"), time.Time{})
	}
	if err := w.write(context.WithoutCancel(ctx), lastWriteTimeout); err != nil {
		g.cfg.Log.Debug("the last position of this leader was not stored", "error", err)
	}
	return nil
}

type positionWriter struct {
	*Guard
	// stored is the index up to which the store has a record of every change.
	stored uint64
}

// next returns the position to store, or the zero value if there is none.
func (w *positionWriter) next(ctx context.Context) (p backup.Position, system *metav1.System, err error) {
	applied, _ := w.cfg.Node.State()
	if s := w.state.Load(); !s.mayRun() || s.recovery.isGuest() || s.compared[Primary].IsZero() || applied <= w.stored {
		return p, nil, nil
	}
	// Entries fails if the log has been compacted. The entries then count as changes, and their hash is unknown.
	entries, chain, _ := w.cfg.Node.Entries(w.stored, maxTickBytes)
	if chain != nil && backup.OnlyTicks(entries) {
		w.stored = applied
		return p, nil, nil
	}
	err = w.cfg.Node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if paused, err := v.Paused(); paused || err != nil { // A drill leaves nothing in the store.
			return err
		}
		system, err = v.System()
		p = backup.Position{Incarnation: system.GetIncarnation(), Life: system.GetLife(), Index: v.Index()}
		entries, _, _ = w.cfg.Node.Entries(p.Index-1, 1)
		if len(entries) > 0 && entries[0].Index == p.Index {
			p.Entry = backup.EntryHash(entries[0])
		}
		return err
	})
	return p, system, err
}

// write stores the current position, unless only clock ticks have followed the last one.
func (w *positionWriter) write(ctx context.Context, timeout time.Duration) error {
	p, system, err := w.next(ctx)
	if err != nil || p.Index == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l := w.cfg.Locations()[Primary]
	usable := l.Objects != nil && l.Check(ctx) == nil // Another job reports a wrong store.
	if !usable {
		return nil
	}
	before, version, err := readPosition(ctx, l.Objects, system.GetClusterId())
	if err != nil {
		return err
	}
	if w.lacks(record{Position: before}, system) { // It is from the next leader, or from a copy of the cluster.
		return w.compare(ctx, timeout, map[Role]Location{Primary: l})
	}
	err = putPosition(ctx, l.Objects, positionName(system.GetClusterId()), p, version)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) { // Such a store is compared only by its backups.
		return fmt.Errorf("write the cluster's position to the store: %w", err)
	}
	w.stored = p.Index
	return nil
}

// overwriter is a driver for services that may lack conditional writes.
type overwriter interface {
	Overwrite(ctx context.Context, name string, body []byte) error
}

func putPosition(ctx context.Context, objects blobs.Objects, name string, p backup.Position, version string) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if o, ok := objects.(overwriter); ok {
		return o.Overwrite(ctx, name, body)
	}
	if version == "" {
		_, err = objects.PutIfAbsent(ctx, name, body)
		return err
	}
	_, err = objects.PutIfMatch(ctx, name, body, version)
	return err
}
