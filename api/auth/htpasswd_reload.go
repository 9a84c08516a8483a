package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// reloadInterval is the minimum time between the checks of the file that snapshot makes.
const reloadInterval = time.Second

// mtimeGranularity is the age below which an unchanged modification time proves nothing. File systems keep coarse times,
// so a second write may leave both time and size unchanged.
const mtimeGranularity = 2 * time.Second

// htpasswdFile holds the users of an htpasswd file and reloads them when the file changes.
type htpasswdFile struct {
	path     string
	log      *slog.Logger
	queue    *verifyQueue
	quick    *verifyQueue // for imported secrets
	throttle *throttle
	key      [32]byte // keys the hashes in the login cache (AUTH-3)
	ttl      time.Duration
	// allowEmpty is Config.AllowEmptyFile.
	allowEmpty bool
	// standby is Config.Standby. Such a node records no removals, so it ignores no lines.
	standby bool
	// removalsPath and writeFile are Config.RemovalsPath and Config.WriteFile.
	removalsPath string
	writeFile    func(path string, data []byte) error
	// matches compares a password with a hash. Tests wrap it to measure the work of a login.
	matches func(passwords.Hash, string) bool

	current atomic.Pointer[userSet]
	next    atomic.Int64 // time of the next check, in nanoseconds since start
	start   time.Time
	// changed is signaled after a reload, and when an emptied file must be checked again.
	changed chan struct{}
	// rescanLines is set if a line was recorded in the metadata after it left the file, so that revokeLines must run
	// again.
	rescanLines atomic.Bool

	mu   sync.Mutex // guards the fields below, and serializes reloads
	seen fileState
	// pendingRemovals is keyed by subject.
	pendingRemovals map[string]pendingRemoval
	// savedRemovals is the content of removalsPath: the last lines of the removed users, by subject.
	savedRemovals map[string]string
	// ignoresLines is true if current lacks a line of the file, because of pendingRemovals.
	ignoresLines bool
}

// fileState describes the file as it was last read.
type fileState struct {
	info os.FileInfo
	sum  [sha256.Size]byte
	// firstSeen is when this node first saw info. The modification time gives no age, because a file server has its own clock.
	firstSeen time.Time
	// settled is true if info had stayed the same for so long that any later change alters the modification time.
	settled bool
	// emptySince is when this node first found the file empty. It is zero once the empty file has taken effect.
	emptySince time.Time
	problem    string
	// skipped describes the invalid lines.
	skipped []string
	names   map[string]bool
}

// matches reports whether info has the same file, size and modification time as s. A nil info matches nothing.
func (s fileState) matches(info os.FileInfo) bool {
	return os.SameFile(info, s.info) && info.Size() == s.info.Size() && info.ModTime().Equal(s.info.ModTime())
}

func openHtpasswd(c Config) (*htpasswdFile, error) {
	p := &htpasswdFile{
		path: c.Path, log: c.Log, queue: newVerifyQueue(runtime.GOMAXPROCS(0), c.Wait), throttle: newThrottle(),
		ttl: c.Remember, start: time.Now(), changed: make(chan struct{}, 1), matches: passwords.Hash.Matches,
		quick: newQuickQueue(runtime.GOMAXPROCS(0), c.Wait), allowEmpty: c.AllowEmptyFile, standby: c.Standby,
		pendingRemovals: map[string]pendingRemoval{}, removalsPath: c.RemovalsPath, writeFile: c.WriteFile,
	}
	_, _ = rand.Read(p.key[:]) // crypto/rand never fails
	if err := p.loadRemovals(); err != nil {
		return nil, err
	}
	if c.Path == "" {
		p.install(nil, fileState{})
		return p, nil
	}
	p.next.Store(int64(reloadInterval))
	users, seen, err := p.read()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", c.Path, err)
	}
	p.install(users, seen)
	return p, nil
}

// install activates a file's users and logs its invalid lines.
func (p *htpasswdFile) install(users map[string][]byte, seen fileState) {
	p.ignoreReusedNames(users, seen.names)
	set := newUserSet(users, p.ttl, p.current.Load())
	set.names = seen.names
	for subject, removal := range p.pendingRemovals { // After a restart, the metadata may not have the line.
		if removal.line != meta.UnknownLine {
			set.former[removal.line] = strings.TrimPrefix(subject, policy.KindUser)
		}
	}
	p.current.Store(set)
	p.seen = seen
	for _, problem := range seen.skipped {
		p.log.Warn("htpasswd: a line is invalid, and its user cannot log in", "path", p.path, "fault", problem)
	}
}

// readBytes reads the whole file.
func (p *htpasswdFile) readBytes() ([]byte, fileState, error) {
	info, err := os.Stat(p.path) // check before opening: opening a pipe would block requests
	if err != nil {
		return nil, fileState{}, err
	}
	if !info.Mode().IsRegular() {
		return nil, fileState{info: info}, fmt.Errorf("%s is not a regular file", info.Mode().Type())
	}
	f, err := os.Open(p.path)
	if err != nil {
		return nil, fileState{}, err
	}
	defer f.Close()
	var s fileState
	if s.info, err = f.Stat(); err != nil {
		return nil, fileState{}, err
	}
	body, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, s, err
	}
	if len(body) > maxFile {
		return nil, s, fmt.Errorf("the file is longer than %d bytes", maxFile)
	}
	s.sum = sha256.Sum256(body)
	return body, s, nil
}

// read reads and parses the whole file. The caller holds mu, unless p is not shared yet.
func (p *htpasswdFile) read() (map[string][]byte, fileState, error) {
	began := time.Now()
	body, s, err := p.readBytes()
	s.firstSeen = time.Now()
	if p.seen.matches(s.info) {
		s.firstSeen = p.seen.firstSeen
	}
	s.settled = began.Sub(s.firstSeen) >= mtimeGranularity
	if err != nil {
		return nil, s, err
	}
	users, names, problems := parseHtpasswd(body, maxReportedLines)
	s.names, s.skipped = names, problems
	switch {
	case len(users) > 0:
		return users, s, nil
	case len(problems) > 0:
		return nil, s, errors.New(strings.Join(problems, "; "))
	case p.allowEmpty:
		return users, s, nil
	}
	return nil, s, errors.New("no user in the file, so nobody could log in: make one with `htpasswd -B FILE USER`")
}

// snapshot returns the current users. At most one request per second checks the file, and the others do not wait for it.
func (p *htpasswdFile) snapshot() *userSet {
	now := int64(time.Since(p.start))
	if next := p.next.Load(); now >= next && p.next.CompareAndSwap(next, now+int64(reloadInterval)) {
		p.reloadIfChanged()
	}
	return p.current.Load()
}

// seenSum returns the checksum of the file as it was last read, even if it was invalid.
func (p *htpasswdFile) seenSum() [sha256.Size]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen.sum
}

func (p *htpasswdFile) reloadIfChanged() {
	if p.path == "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	info, err := os.Stat(p.path)
	if err == nil && p.seen.settled && p.seen.matches(info) {
		return
	}
	users, seen, err := p.read()
	if err != nil {
		seen.problem = err.Error()
		if seen.problem != p.seen.problem {
			p.log.Warn("the changed htpasswd file is invalid; the previous users stay in use", "path", p.path, "error", err)
		}
		p.seen = seen
		return
	}
	isInUse := p.seen.problem == "" && p.seen.emptySince.IsZero()
	if isInUse && seen.sum == p.seen.sum {
		p.seen = seen
		return
	}
	emptySince := cmp.Or(p.seen.emptySince, seen.firstSeen)
	if len(users) == 0 && time.Since(emptySince) < rewriteTime { // tools truncate a file before they write it
		seen.emptySince, seen.settled = emptySince, false
		p.seen = seen
		time.AfterFunc(reloadInterval, p.wakeRun) // an idle node must keep checking too
		return
	}
	p.install(users, seen)
	p.log.Info("htpasswd file read again", "path", p.path, "users", len(users))
	p.wakeRun()
}

// wakeRun makes Authenticator.Run check the file and record its changes before the next tick.
func (p *htpasswdFile) wakeRun() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}
