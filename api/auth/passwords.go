package auth

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// checkEvery is how often the file is looked at, at most: with requests, and when Run looks.
const checkEvery = time.Second

// racy is the age below which a file's time does not prove that it has not changed since: file systems
// keep coarse times, so a second write may leave time and size as they were.
const racy = 2 * time.Second

// passwords are the users of a file that is read again when it changes.
type passwords struct {
	path   string
	log    *slog.Logger
	judge  *judge
	brakes *brakes
	key    [32]byte // for what is remembered of logins (AUTH-3)
	ttl    time.Duration

	current atomic.Pointer[userSet]
	next    atomic.Int64 // when the file is looked at again, in nanoseconds since start
	start   time.Time
	// changed has a word once the file was read again.
	changed chan struct{}
	// again says that the ledger may have got a line since it was told of those that ended.
	again atomic.Bool

	mu   sync.Mutex // guards seen, and that one goroutine reads the file at a time
	seen sighting
}

func (a *Authenticator) byPassword(r *http.Request, user, password string) (*login, error) {
	set := a.users.set()
	if set.lines[user] == "" && a.cfg.Elsewhere.Directory != nil {
		return a.byDirectory(r, user, password)
	}
	err := a.users.verify(r, a.network(r), set, user, password)
	a.counted(resultOf(err))
	return &login{line: set.lines[user], Identity: policy.Identity{Name: user, Subject: policy.KindUser + user, Method: ModeHtpasswd}}, err
}

// sighting is what the file looked like when it was last read.
type sighting struct {
	info os.FileInfo
	sum  [sha256.Size]byte
	// settled: the file was old enough when read for its time to tell of any later change.
	settled bool
	fault   string
	// passed is what is wrong with lines that were passed over.
	passed []string
}

func openPasswords(c Config) (*passwords, error) {
	p := &passwords{
		path: c.Path, log: c.Log, judge: newJudge(runtime.GOMAXPROCS(0), c.Wait), brakes: newBrakes(),
		ttl: c.Remember, start: time.Now(), changed: make(chan struct{}, 1),
	}
	_, _ = rand.Read(p.key[:]) // never fails (crypto/rand)
	if c.Path == "" {
		p.next.Store(math.MaxInt64)
		p.use(nil, sighting{})
		return p, nil
	}
	p.next.Store(int64(checkEvery))
	users, seen, err := p.read()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", c.Path, err)
	}
	p.use(users, seen)
	return p, nil
}

// use takes the users of a file and names the lines that it has besides.
func (p *passwords) use(users map[string][]byte, seen sighting) {
	p.current.Store(newUserSet(users, p.ttl, p.current.Load()))
	p.seen = seen
	for _, fault := range seen.passed {
		p.log.Warn("htpasswd: a line is invalid, and its user cannot log in", "path", p.path, "fault", fault)
	}
}

// read reads and parses the whole file.
func (p *passwords) read() (map[string][]byte, sighting, error) {
	info, err := os.Stat(p.path) // before it is opened: a pipe would wait for its writer, and requests for it
	if err != nil {
		return nil, sighting{}, err
	}
	if !info.Mode().IsRegular() {
		return nil, sighting{info: info}, fmt.Errorf("%s is not a regular file", info.Mode().Type())
	}
	f, err := os.Open(p.path)
	if err != nil {
		return nil, sighting{}, err
	}
	defer f.Close()
	var s sighting
	if s.info, err = f.Stat(); err != nil {
		return nil, sighting{}, err
	}
	s.settled = time.Since(s.info.ModTime()) > racy
	body, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, s, err
	}
	if len(body) > maxFile {
		return nil, s, fmt.Errorf("the file is longer than %d bytes", maxFile)
	}
	s.sum = sha256.Sum256(body)
	users, faults := parseHtpasswd(body)
	s.passed = faults
	switch {
	case len(users) > 0:
		return users, s, nil
	case len(faults) > 0:
		return nil, s, errors.New(strings.Join(faults, "; "))
	}
	return nil, s, errors.New("no user in the file, so nobody could log in: make one with `htpasswd -B FILE USER`")
}

// set answers the users of now. One request in a second looks at the file; the others do not wait for it.
func (p *passwords) set() *userSet {
	now := int64(time.Since(p.start))
	if next := p.next.Load(); now >= next && p.next.CompareAndSwap(next, now+int64(checkEvery)) {
		p.look()
	}
	return p.current.Load()
}

func (p *passwords) look() {
	p.mu.Lock()
	defer p.mu.Unlock()
	info, err := os.Stat(p.path)
	if err == nil && p.seen.settled && p.seen.info != nil && os.SameFile(info, p.seen.info) &&
		info.Size() == p.seen.info.Size() && info.ModTime().Equal(p.seen.info.ModTime()) {
		return
	}
	users, seen, err := p.read()
	if err != nil {
		seen.fault = err.Error()
		if seen.fault != p.seen.fault {
			p.log.Warn("the changed htpasswd file is invalid; the previous users stay in use", "path", p.path, "error", err)
		}
		p.seen = seen
		return
	}
	if bytes.Equal(seen.sum[:], p.seen.sum[:]) {
		p.seen = seen
		return
	}
	p.use(users, seen)
	p.log.Info("htpasswd file read again", "path", p.path, "users", len(users))
	select {
	case p.changed <- struct{}{}:
	default:
	}
}
