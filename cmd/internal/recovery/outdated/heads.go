package outdated

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

const (
	// headPrefix starts the names of heads, which are CLUSTER/WRITER-NUMBER.json. It must never change.
	headPrefix = "pontoon-head/"
	// maxWriters limits the processes that have a head in one location. None can be skipped, because each may be another copy.
	maxWriters = 100_000
	// maxOlderHeads limits the replaced heads that a listing returns, and so the retries in a location that rejects deletions.
	maxOlderHeads = 10
	// headAttempts limits the listings that are repeated because a head was replaced before it could be read.
	headAttempts = 3
)

// head describes the history of one copy of a cluster. It is stored as JSON, so fields may only be added.
type head struct {
	succession.History
	Incarnation uint64 `json:"incarnation"`
	Life        string `json:"life,omitempty"`
	// Entry is the backup.EntryHash of the last entry, for readers without timelines.
	Entry string `json:"entry,omitempty"`
	// Revoked is the wall time of the last change that may have revoked access.
	Revoked int64 `json:"revoked,omitempty"`
	// FirstRevoked has the first such change of each timeline.
	FirstRevoked []int64 `json:"first_revoked,omitempty"`
	// PossiblyRevoked is the last change of access from before command version 12, which may have been a grant.
	PossiblyRevoked succession.Moment `json:"possibly_revoked,omitzero"`
	// Restored has the wall time of each restore that led to this cluster, by the ID of its source.
	Restored map[string]int64 `json:"restored,omitempty"`
	// Drill is true for a copy with Config.BackupsOff that has not been resumed.
	Drill bool `json:"drill,omitempty"`
	// Tentative is true for a restored cluster that has neither resumed nor taken the store, and so may be a drill.
	Tentative bool `json:"tentative,omitempty"`
	// Owned is true if the store's marker has ever named this incarnation.
	Owned bool `json:"owned,omitempty"`
	// Store is the name of the location to which the head was written. A copy of the location keeps it.
	Store string `json:"store,omitempty"`
	// Witnessed is the successor that took the store while the cluster was reading it.
	Witnessed string    `json:"witnessed,omitempty"`
	Written   time.Time `json:"written"`
	// cluster is the ID in the head's name.
	cluster string
}

// isGuest reports whether a guest has written the head. Only its revocations matter (OUTDATED-8 and OUTDATED-9).
func (h head) isGuest() bool { return strings.HasSuffix(h.cluster, backup.GuestSuffix) }

func (h head) position() backup.Position {
	return backup.Position{Incarnation: h.Incarnation, Life: h.Life, Index: h.Last.Index, Entry: h.Entry, WallTime: h.Last.Time}
}

// validUntil returns the wall time up to which the writer would have reported a change in another head. Without timelines, the
// cluster may have returned to a release without heads.
func (h head) validUntil() int64 {
	if len(h.Timelines) == 0 {
		return h.Last.Time + int64(slowInterval)
	}
	return h.Last.Time + int64(2*idleInterval)
}

func headName(clusterID, writer string, number uint64) string {
	return fmt.Sprintf("%s%s/%s-%012d.json", headPrefix, clusterID, writer, number)
}

// listHeads returns the name of each writer's newest head, and the names of the oldest replaced heads, whose locks end first.
// An empty clusterID selects all clusters.
func listHeads(ctx context.Context, archive blobs.Archive, clusterID string) (newest, older []string, err error) {
	prefix, byWriter := path.Join(headPrefix, clusterID)+"/", map[string]blobs.Object{}
	var replaced []blobs.Object
	for o, err := range archive.List(ctx, prefix, "") {
		if err != nil {
			return nil, nil, fmt.Errorf("list %s: %w", prefix, err)
		}
		if len(byWriter) > maxWriters {
			return nil, nil, fmt.Errorf("%s has objects of more than %d processes: allow Pontoon to delete them", prefix, maxWriters)
		}
		folder, name := path.Split(o.Key)
		writer, _, _ := strings.Cut(name, "-")
		writer = folder + writer
		if before, found := byWriter[writer]; found {
			replaced = append(replaced, before)
			slices.SortStableFunc(replaced, func(a, b blobs.Object) int { return a.Modified.Compare(b.Modified) })
			replaced = replaced[:min(len(replaced), maxOlderHeads)]
		}
		byWriter[writer] = o
	}
	for _, o := range byWriter {
		newest = append(newest, o.Key)
	}
	for _, o := range replaced {
		older = append(older, o.Key)
	}
	return newest, older, nil
}

// Progress is the latest state that the heads of a cluster describe. It is zero if there are none.
type Progress struct {
	succession.History
	Incarnation uint64
	// Tentative is true for a restored cluster that is still paused, and does not own the location.
	Tentative bool
	heads     map[string]head
}

// ReadProgress reads the heads of a cluster, for commands that run without a node. After an error, the result has the heads that
// could be read.
func ReadProgress(ctx context.Context, clusterID string, locations ...blobs.Archive) (p Progress, err error) {
	p.heads = map[string]head{}
	for _, archive := range locations {
		var r records
		err = errors.Join(err, r.readHeads(ctx, archive, clusterID, finding{}))
		maps.Copy(p.heads, r.heads)
	}
	for _, h := range p.heads {
		if cmp.Or(cmp.Compare(h.Incarnation, p.Incarnation), cmp.Compare(h.Changed.Index, p.Changed.Index)) > 0 {
			p.History, p.Incarnation, p.Tentative = h.History, h.Incarnation, h.Tentative
		}
	}
	return p, err
}

// DescribeLaterChanges describes the changes that the heads show after the end of a state. It returns "" if there are none.
func (p Progress) DescribeLaterChanges(state string, end backup.Position) string {
	if !p.hasChangesAfter(end) {
		return ""
	}
	return fmt.Sprintf("%s ends at %s, but the cluster accepted changes until %s. Look for intact data directories, "+
		"or for another backup location", state, succession.Moment{Index: end.Index, Time: end.WallTime}, p.Changed)
}

func (p Progress) hasChangesAfter(end backup.Position) bool {
	changed := backup.Position{Incarnation: p.Incarnation, Index: p.Changed.Index}
	return p.Changed.Time > end.WallTime && changed.Compare(end) > 0
}

// LastWrite returns the location to which the newest head was written, and the head's index.
func (p Progress) LastWrite() (location string, index uint64) {
	var last head
	for _, h := range p.heads {
		if h.position().Compare(last.position()) > 0 {
			last = h
		}
	}
	return last.Store, last.Last.Index
}

// readHeads reads the heads that the previous comparison has not read. An unreadable head is an error, but the others are read.
func (r *records) readHeads(ctx context.Context, archive blobs.Archive, clusterID string, before finding) (err error) {
	for range headAttempts {
		var names []string
		if names, r.garbage, err = listHeads(ctx, archive, clusterID); err != nil {
			return err
		}
		r.heads, err = fetchHeads(ctx, archive, names, before)
		if !errors.Is(err, blobs.ErrNotFound) {
			break
		}
	}
	return err
}

// isTemporary reports whether an error of readHeads is likely to end without an operator.
func isTemporary(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrNotFound)
}

func fetchHeads(ctx context.Context, archive blobs.Archive, names []string, before finding) (map[string]head, error) {
	heads := map[string]head{}
	var errs []error
	for _, name := range names {
		if known, found := before.heads[name]; found {
			heads[name] = known
			continue
		}
		body, err := archive.Get(ctx, name)
		if err != nil && !errors.Is(err, blobs.ErrCorrupt) {
			errs = append(errs, fmt.Errorf("read %s: %w", name, err))
			if ctx.Err() != nil {
				break
			}
			continue
		}
		var h head
		switch {
		case json.Unmarshal(body, &h) != nil:
			h = head{} // It counts as an old head of an earlier incarnation, and is deleted.
		case before.isRecent(), h.Written.After(time.Now()): // The writer's clock may be wrong.
			h.Written = time.Now()
		}
		h.cluster = path.Base(path.Dir(name))
		heads[name] = h
	}
	return heads, errors.Join(errs...)
}
