package standby

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// DirName is the subdirectory of the data directory that holds the state of a standby node.
	DirName = "standby"
	// pollInterval is how often the marker is read. After errors, the interval grows to maxRetryDelay.
	pollInterval, maxRetryDelay = time.Second, 10 * time.Second
	// callTimeout limits one access to a marker. followTimeout limits one attempt to apply the log, which the next continues.
	callTimeout, followTimeout = 10 * time.Second, 30 * time.Second
	// maxAwaited limits the queued layers that are tracked individually. All tags that were set after them are held back.
	maxAwaited = 10_000
	// pageSize is the number of rows in one list or log entry.
	pageSize = 500
)

// ErrReadOnly is the error for every write to a standby.
var ErrReadOnly = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE,
	"this is a read-only standby site: push to the primary site")

var errIncomplete = withAdvice("the replica is not complete yet", primaryAdvice)

// Config configures a Standby. All fields except Losses and AwaitedRevocation are required.
type Config struct {
	// Layers, Objects and Archive are the replica store. Archive must decrypt encrypted backups.
	Layers  blobs.Source
	Objects blobs.Objects
	Archive blobs.Archive
	// Location names the store in messages, and StoreName is its name in the metadata. Prepare is called before a marker is read,
	// and returns an error if the store is not mounted.
	Location, StoreName string
	Prepare             func() error
	// Losses describes what a failover to a state would lose. revocation is the wall time of the last revocation that the store
	// records and the state lacks, or 0.
	Losses func(ctx context.Context, v *meta.View) (warnings []string, revocation int64, err error)
	// AwaitedRevocation returns that time for the revocations of one cluster. It ignores the revocations of clones.
	AwaitedRevocation func(ctx context.Context, cluster string, v *meta.View) (int64, error)
	// SecretIDs identifies the node's cluster secrets.
	SecretIDs []string
	// DataDir is the node's data directory, and Node is its name.
	DataDir, Node string
	// MaxAge is how old the state may be and still be served.
	MaxAge time.Duration
	// IgnoreRevocations reports a missing revocation as a problem, and continues to serve.
	IgnoreRevocations bool
	// NoLogin means that the node allows everything without a login. It then cannot stand in for a cluster that has logins.
	NoLogin bool
	Log     *slog.Logger
}

// Standby is a read-only copy of a cluster's state. It is safe for concurrent use.
type Standby struct {
	cfg Config
	// replaced is closed when a failover on any node is complete.
	replaced     chan struct{}
	replacedOnce sync.Once
	// failingOver is held during a failover. It is locked before working.
	failingOver sync.Mutex
	// working serializes updates and failovers.
	working sync.Mutex
	// damaged is the last snapshot from which no state could be loaded. working guards it.
	damaged damagedSnapshot
	// nextFallBack is when older snapshots may be tried again. working guards it.
	nextFallBack time.Time
	// polled is cfg.Objects, for updates. working guards it.
	polled blobs.Objects
	// writer is the last cluster that was known to write to the store. working guards it.
	writer string

	mu sync.Mutex // guards cfg.SecretIDs and the fields below; except for unserved, their writers also hold working
	// current is nil until a state has been loaded. arrivals and asOf describe it.
	current  *loadedState
	arrivals *meta.Arrivals
	asOf     time.Time
	// maxAge is the current limit of the time since asOf (STANDBY-2).
	maxAge time.Duration
	// revocations can end the serving before maxAge (STANDBY-9).
	revocations revocationWatch
	// queue lists the layers that may not have arrived.
	queue []*metav1.ReplicaCopy
	// problem is the error of the last update, and warnings are the problems that the last marker has shown.
	problem  error
	warnings []error
	// unserved holds the layers that pulls could not read, by key. unservedAdded wakes WatchLayers.
	unserved      map[string]unservedLayer
	unservedAdded chan struct{}
}

var _ meta.Ledger = (*Standby)(nil)

// loadedState is the state of one incarnation of the followed cluster.
type loadedState struct {
	*meta.State
	store  *kv.Store
	dir    string
	source owner.Ownership
	log    *backup.Log
	// position is how far the log has been applied. Standby.working guards it.
	position backup.CopyPosition
	// markerID is the ID that the marker had when a state was last loaded, or could not be loaded.
	markerID string
}

// close waits for open views, and deletes the state.
func (l *loadedState) close() error {
	if l == nil {
		return nil
	}
	var errs []error
	if l.State != nil {
		errs = append(errs, l.Close())
		<-l.Unviewed()
	}
	if l.store != nil {
		errs = append(errs, l.store.Close())
	}
	return errors.Join(append(errs, os.RemoveAll(l.dir))...)
}

// Open returns a Standby without a state. It deletes the state of an earlier process.
func Open(c Config) (*Standby, error) {
	dir := filepath.Join(c.DataDir, DirName)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("empty the directory of the standby state: %w", err)
	}
	c.Archive = progressArchive{c.Archive}
	return &Standby{
		cfg:           c,
		maxAge:        c.MaxAge,
		polled:        owner.Polled(c.Objects),
		replaced:      make(chan struct{}),
		unserved:      map[string]unservedLayer{},
		unservedAdded: make(chan struct{}, 1),
	}, nil
}

// Close deletes the state. Call it after Run has returned.
func (s *Standby) Close() error {
	s.working.Lock()
	defer s.working.Unlock()
	return s.publish(nil, nil, time.Time{})
}

// Run follows the replica until ctx is canceled.
func (s *Standby) Run(ctx context.Context) {
	health.Watch(ctx, s.checkCurrent)
	for delay := time.Duration(0); pace.Sleep(ctx, delay); {
		s.working.Lock()
		err := s.update(ctx)
		s.mu.Lock()
		previous := s.problem
		s.problem = err
		s.mu.Unlock()
		s.working.Unlock()
		if err == nil {
			delay = 0
		}
		delay = min(delay+pollInterval, maxRetryDelay)
		health.Done(ctx, advise(err), time.Now().Add(delay))
		if err != nil && ctx.Err() == nil && fmt.Sprint(previous) != err.Error() {
			s.cfg.Log.WarnContext(ctx, "the standby cannot follow the replica; retrying", "error", err)
		}
	}
}

// Replaced returns a channel that is closed when the cluster that a failover has created owns the store.
func (s *Standby) Replaced() <-chan struct{} { return s.replaced }

// storeOwner returns the cluster that has the store as its primary store, or "" if there is none.
func (s *Standby) storeOwner(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.cfg.Prepare(); err != nil {
		return "", err
	}
	id, _, err := owner.MarkIn(s.cfg.Objects, s.cfg.Log).Owner(ctx)
	if err != nil {
		return "", fmt.Errorf("%s: %w", s.cfg.Location, err)
	}
	return id, nil
}

func (s *Standby) readMarker(ctx context.Context) (replica.Marker, error) {
	return s.readMarkerFrom(ctx, s.cfg.Objects)
}

func (s *Standby) readMarkerFrom(ctx context.Context, objects blobs.Objects) (replica.Marker, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.cfg.Prepare(); err != nil {
		return replica.Marker{}, err
	}
	m, _, err := replica.ReadMarker(ctx, objects)
	if err == nil {
		return m, nil
	}
	if !errors.Is(err, blobs.ErrNotFound) {
		return m, fmt.Errorf("%s: %w", s.cfg.Location, err)
	}
	switch id, err := s.storeOwner(ctx); {
	case err != nil:
		return m, err
	case id != "":
		return m, fmt.Errorf("%s is the primary store of cluster %.64q: set storage to that cluster's replica", s.cfg.Location, id)
	}
	return m, health.Advise(fmt.Errorf("the store is not a replica: %s has no %s. Mount the replica of the primary site there, or correct "+
		"storage and its rootdirectory. If its objects were deleted, see `pontoon storage undelete --help`",
		s.cfg.Location, replica.MarkerName),
		primaryAdvice)
}

// SetSecretIDs replaces Config.SecretIDs.
func (s *Standby) SetSecretIDs(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.SecretIDs = ids
}

// checkSecret returns an error if this node lacks the secret that the cluster uses.
func (s *Standby) checkSecret(m replica.Marker) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.Secret == "" || slices.Contains(s.cfg.SecretIDs, m.Secret) {
		return nil
	}
	return withAdvice("this node lacks the cluster secret of the primary site, so local users cannot log in, and a failover would lose "+
		"webhooks and the passwords of users and remotes, and change the CA", "copy cluster.secretfile from there")
}

// update follows the replica, and checks for revocations even if that fails.
func (s *Standby) update(ctx context.Context) error {
	warnings, err := s.followMarker(ctx)
	warnings = append(warnings, s.watchRevocations(ctx, err == nil))
	if s.cfg.IgnoreRevocations {
		warnings = append(warnings, s.revocations.checkDeadline())
	}
	s.setWarnings(ctx, warnings)
	return err
}

// followMarker reads the marker, and brings the state to its position.
func (s *Standby) followMarker(ctx context.Context) (warnings []error, err error) {
	m, err := s.readMarkerFrom(ctx, s.polled)
	if err != nil {
		return nil, err
	}
	if m.Failover != nil {
		id, err := s.storeOwner(ctx)
		if err != nil {
			return nil, err
		}
		if id != "" {
			s.writer = id
			s.replacedOnce.Do(func() { close(s.replaced) })
			return nil, s.checkJoined(m.Failover)
		}
	}
	s.writer = m.Source().Cluster
	err = s.advance(ctx, m)
	warnings = []error{s.checkSecret(m), s.checkLoginKnown()}
	if !errors.Is(err, errIncomplete) {
		warnings = append(warnings, s.checkMarker(m))
	}
	return warnings, err
}

// publishAt serves l, which has reached the marker's position. The cluster removes a layer from its queue only after it has
// verified the copy, so the queue lists the layers that may not have arrived.
func (s *Standby) publishAt(l *loadedState, m replica.Marker) error {
	v := l.View()
	arrivals := &meta.Arrivals{Through: v.Index()}
	// Layers up to the complete moment have arrived, even if the copied log does not record that yet. The start also skips
	// index 0, which marks old layers that are copied again.
	queue, more, err := v.ReplicaCopies(&metav1.ReplicaCopy{Index: m.Complete.Index + 1}, maxAwaited)
	asOf := time.Unix(0, v.WallTime())
	v.Close()
	if err != nil {
		return errors.Join(err, s.publish(l, &meta.Arrivals{}, time.Time{}))
	}
	for _, c := range queue {
		arrivals.AddMissing(c)
	}
	if more {
		arrivals.Through = queue[len(queue)-1].GetIndex() - 1
	}
	if m.Log.Time.After(asOf) { // The heartbeat shows that nothing has changed since.
		asOf = m.Log.Time
	}
	s.mu.Lock()
	s.queue = queue
	s.mu.Unlock()
	s.allowForHeartbeat(m)
	return s.publish(l, arrivals, asOf)
}

// maxExtendedAge limits the extension of allowForHeartbeat.
const maxExtendedAge = 6 * time.Minute

// allowForHeartbeat extends a maximum age that would end before the next heartbeat of an idle primary site.
func (s *Standby) allowForHeartbeat(m replica.Marker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasExtended := s.maxAge > s.cfg.MaxAge
	s.maxAge = s.cfg.MaxAge
	if m.Idle > 0 {
		s.maxAge = max(s.maxAge, min(time.Minute+m.Idle, maxExtendedAge))
	}
	if s.maxAge > s.cfg.MaxAge && !wasExtended {
		s.cfg.Log.Warn("the idle primary site updates the replica less often than standby.maxage, so this node allows up to six minutes: " +
			"set the same standby.maxage at the primary site")
	}
}

// publish replaces the served state, and deletes the previous one if it is another.
func (s *Standby) publish(l *loadedState, arrivals *meta.Arrivals, asOf time.Time) error {
	s.mu.Lock()
	previous := s.current
	s.current, s.arrivals, s.asOf = l, arrivals, asOf
	s.mu.Unlock()
	if previous == l {
		return nil
	}
	return previous.close()
}

// View implements meta.Ledger. Its views are always stale, and it fails if the state is too old (STANDBY-2).
func (s *Standby) View(_ context.Context, read meta.Read, fn func(*meta.View) error) error {
	v, err := s.openView()
	if err != nil {
		return err
	}
	defer v.Close()
	if read.MinIndex > v.Index() {
		return refusal.Unavailable("revision %d has not reached the standby site, which is at %d", read.MinIndex, v.Index())
	}
	return fn(v)
}

func (s *Standby) openView() (*meta.View, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	unchecked := s.cfg.AwaitedRevocation != nil && s.revocations.checked.IsZero()
	if s.current == nil || unchecked {
		return nil, refusal.Unavailable("the standby site has not loaded the registry's state")
	}
	if age := time.Since(s.asOf); age > s.maxAge {
		return nil, refusal.Unavailable("the standby site is %v behind the primary site, which is more than standby.maxage",
			age.Round(time.Second))
	}
	if err := s.checkLogin(); err != nil {
		return nil, err
	}
	if err := s.revocations.checkDeadline(); err != nil && !s.cfg.IgnoreRevocations {
		return nil, err
	}
	v := s.current.View()
	v.MarkStale()
	v.AwaitLayers(s.arrivals)
	return v, nil
}

// checkLogin returns an error if the primary site requires a login, and this node does not. A state must be loaded.
func (s *Standby) checkLogin() error {
	if !s.cfg.NoLogin {
		return nil
	}
	v := s.current.View()
	defer v.Close()
	if v.Access().RequiresLogin() {
		return refusal.Unavailable("the primary site requires a login, and this standby node does not: " +
			"copy the section auth, and restart the node")
	}
	return nil
}

// checkLoginKnown returns an error if checkLogin may start to fail when the primary site finalizes its upgrade.
func (s *Standby) checkLoginKnown() error {
	if !s.cfg.NoLogin || s.current == nil {
		return nil
	}
	v := s.current.View()
	defer v.Close()
	if v.Access().RecordsLogin() {
		return nil
	}
	return withAdvice("this node has no login, so it stops serving if a primary site with logins finalizes its upgrade",
		"if the primary site has the section auth, copy it and restart this node first")
}

// Propose implements meta.Ledger. It rejects every command.
func (s *Standby) Propose(context.Context, *metav1.Command) (*metav1.Result, error) {
	return nil, refusal.Unavailable("a standby site cannot record changes")
}
