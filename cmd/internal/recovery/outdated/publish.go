package outdated

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// changeInterval is the shortest time between two heads that report a change.
	changeInterval = 2 * time.Second
	// slowInterval replaces it after changeBurst heads, if the archived log shows the later changes. Each head leaves a delete marker
	// in a versioned bucket, which slows down listings. It is also the interval while another copy may return.
	slowInterval, changeBurst = time.Minute, 30
	// idleInterval is how often a cluster without changes shows that it still runs.
	idleInterval = time.Hour
	// lastWriteTimeout limits the write when the leader steps down. revocationTimeout replaces it if no head has the last revocation.
	lastWriteTimeout, revocationTimeout = 500 * time.Millisecond, 5 * time.Second
	// maxPrunedHeads limits one deletion.
	maxPrunedHeads = 1000
)

// publisher writes this process's heads to one location.
type publisher struct {
	*Guard
	writer  string
	changes *rate.Limiter
	// comparing, readingCopies and publishing are set while Run and Lead have such a worker for the location.
	comparing, readingCopies, publishing atomic.Bool
	// copies is nil before the first reading.
	copies atomic.Pointer[copies]

	mu sync.Mutex // held while publishing, and guards the fields below
	// last is the head with the given name, whose write ended at stored.
	last   head
	name   string
	number uint64
	stored time.Time
	// pruned is the start of the last reading whose garbage was deleted.
	pruned time.Time
}

func (g *Guard) publisherOf(l Location) *publisher {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.publishers[l.Name] == nil {
		limit := rate.Every(slowInterval)
		if l.Role != succession.Replica && !g.cfg.LogInStore {
			limit = rate.Inf
		}
		g.publishers[l.Name] = &publisher{Guard: g, writer: strings.ToLower(rand.Text()), changes: rate.NewLimiter(limit, changeBurst)}
	}
	return g.publishers[l.Name]
}

// publish writes a head if one is due, and deletes those that it replaces. With flush, a change does not wait for its interval.
func (p *publisher) publish(ctx context.Context, l Location, flush bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.publishFinding(ctx, l, p.state.Load().findings.of(l), flush)
}

// recordWitness stores that the cluster has seen a takeover, before `pontoon status` reports it. Without that record, a restart
// would pause the cluster.
func (p *publisher) recordWitness(ctx context.Context, l Location, f finding) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	_ = p.publishFinding(ctx, l, f, true) // Lead retries.
}

// publishFinding implements publish. The caller must hold p.mu.
func (p *publisher) publishFinding(ctx context.Context, l Location, f finding, flush bool) error {
	s := p.state.Load()
	if !s.mayRun() || !f.Read || f.err != nil || l.Heads == nil {
		return nil
	}
	own, err := p.readHistory(ctx, meta.Read{Local: true})
	if err != nil {
		return err
	}
	// A drill leaves nothing in the store, unless it revokes access (OUTDATED-8). A replica or a regional store may be that of
	// another cluster.
	usable := !own.paused && (l.Role == succession.Primary || l.Role == succession.Backups)
	isWrittenAnyway := l.Name == p.locate(succession.Primary).Name || l.Role == succession.Backups
	revokedSinceRestore := own.system.GetRestored() != nil && own.revoked != 0 && isWrittenAnyway
	needsHead := f.owned || usable || revokedSinceRestore
	if s.findings.Guest {
		isNew := own.revoked > p.last.Revoked || own.isDrill() != p.last.Drill
		needsHead = isWrittenAnyway && isNew && own.revoked > meta.LifeWallTime(s.self.Life)
	}
	if owner.OwnershipOf(own.system) != s.self || !needsHead {
		return nil
	}
	next := head{History: own.History, Incarnation: s.self.Incarnation, Life: s.self.Life, Owned: f.owned, Revoked: own.revoked}
	next.Store, next.Witnessed, next.Written, next.FirstRevoked = l.Name, f.witnessed, time.Now(), own.firstRevoked
	next.Tentative = own.paused && !f.owned
	next.Restored, next.Drill = restoreTimes(own.system), own.isDrill()
	next.PossiblyRevoked = p.accessChanges.last(own.log, own.lastUnrecorded(), changesAccess)
	next.cluster = s.cluster.ID
	if s.findings.Guest { // The garbage of the finding belongs to the original (OUTDATED-6).
		next.cluster += backup.GuestSuffix
		return p.write(ctx, l, finding{}, next)
	}
	if !p.isDue(next, f, own.silence(), flush) {
		p.prune(ctx, l, f, "")
		return nil
	}
	if entry := own.entryFrom(own.Last.Index); entry.Index == own.Last.Index {
		next.Entry = backup.EntryHash(entry)
	}
	return p.write(ctx, l, f, next)
}

func (p *publisher) isDue(next head, f finding, silence time.Duration, flush bool) bool {
	age := time.Since(p.stored)
	_, listed := f.heads[p.name]
	revoked := next.Revoked != p.last.Revoked || next.PossiblyRevoked != p.last.PossiblyRevoked
	switch {
	case p.last.isGuest(), next.Incarnation != p.last.Incarnation, next.Owned != p.last.Owned, next.Witnessed != p.last.Witnessed:
		return true
	case next.Tentative != p.last.Tentative, next.Drill != p.last.Drill:
		return true
	case !slices.Equal(next.Timelines, p.last.Timelines), !listed && f.began.After(p.stored):
		return true
	case revoked && (flush || age >= changeInterval):
		return true
	case next.Last != p.last.Last && age >= min(idleInterval, silence/3):
		return true
	case f.showsRunningCopy() && age >= compareInterval, f.showsCopy() && age >= min(slowInterval, silence/3):
		return true
	}
	return next.Changed != p.last.Changed && (flush || (age >= changeInterval && p.changes.Allow()))
}

func (p *publisher) write(ctx context.Context, l Location, f finding, next head) error {
	body, err := json.Marshal(next)
	mounted := l.Check(ctx) == nil // Another job reports a wrong store.
	if err != nil || !mounted {
		return err
	}
	p.number++
	name := headName(next.cluster, p.writer, p.number)
	if err := l.Heads.Put(ctx, name, body); err != nil {
		return fmt.Errorf("write the cluster's position to the store: %w", err)
	}
	before, replaced := p.last, p.name
	p.last, p.name, p.stored = next, name, time.Now()
	p.prune(ctx, l, f, replaced)

	// A release without heads can run on disks from before the first timeline.
	mayRollBack := len(before.Timelines) == 0 && len(next.Timelines) <= 1 && !next.isGuest()
	if mayRollBack && l.Role == succession.Primary && l.Objects != nil && p.state.Load().findings.Conflict == nil {
		return writePosition(ctx, l.Objects, p.state.Load().cluster.ID, next.position())
	}
	return nil
}

// prune deletes a replaced head, and the garbage of a finding.
func (p *publisher) prune(ctx context.Context, l Location, f finding, replaced string) {
	names := []string{replaced}
	if f.began.After(p.pruned) && p.name != "" {
		p.pruned = f.began
		names = append(names, f.garbage[:min(len(f.garbage), maxPrunedHeads)]...)
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		h := f.heads[name] // That of the next leader may be in this node's history, and newer than its head.
		isNewer := h.Incarnation == p.last.Incarnation && h.Changed.Index > p.last.Changed.Index
		return name == "" || name == p.name || isNewer
	})
	if len(names) == 0 {
		return
	}
	if err := l.Heads.Delete(ctx, names...); err != nil {
		p.cfg.Log.Debug("old heads were not deleted", "store", l.Name, "error", err)
	}
}

// flush writes the changes that no head has reported yet.
func (g *Guard) flush(ctx context.Context, timeout time.Duration) {
	own, _ := g.readHistory(ctx, meta.Read{Local: true}) // Publishing returns the same error.
	var writers sync.WaitGroup
	defer writers.Wait()
	for _, l := range g.cfg.Locations() {
		writers.Go(func() { g.publisherOf(l).flushLocation(ctx, l, timeout, own.revoked) })
	}
}

// flushLocation implements flush. revoked is the wall time of the cluster's last revocation.
func (p *publisher) flushLocation(ctx context.Context, l Location, timeout time.Duration, revoked int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if revoked > p.last.Revoked {
		timeout = max(timeout, revocationTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	f := p.state.Load().findings.of(l)
	err := cmp.Or(p.publishFinding(ctx, l, f, true), f.err)
	switch {
	case err == nil:
	case revoked > p.last.Revoked && (l.Role == succession.Primary || l.Role == succession.Backups):
		p.cfg.Log.Warn("the store may have no record of the last revocation: if this cluster stops and another copy replaces it, "+
			"repeat recent revocations there", "store", l.Name, "error", err)
	default:
		p.cfg.Log.Debug("the cluster's position was not stored", "store", l.Name, "error", err)
	}
}
