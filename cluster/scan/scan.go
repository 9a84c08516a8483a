package scan

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MaxScanners is how many the ledger takes.
const MaxScanners = 8

const (
	// lookEvery is the pause between two looks at the ledger.
	lookEvery = time.Second
	// ledgerTime bounds a read or a proposal.
	ledgerTime = 30 * time.Second
)

// Scanner is one that the settings name. Exactly one of URL, Trivy and Command is set, and all durations and counts are positive.
type Scanner struct {
	// Name is that of its reports. It is safe as the name of a directory.
	Name string
	// URL is where an adapter is, with or without /api/v1. Headers go with each request; CAFile has its authority, if that
	// is not among the system's.
	URL, CAFile string
	Headers     map[string][]string
	// Trivy is the path or name of that program. Command is another one with its arguments. Env is added to what either gets.
	Trivy   string
	Command []string
	Env     map[string]string
	// Repositories are patterns of what it scans. Empty: all.
	Repositories []string
	// Concurrency is how many scans it has at once.
	Concurrency int64
	// Timeout bounds a scan with its time in the scanner's queue. Check is the pause between two questions how it is.
	// DatabaseAge is how old its database may be without an alarm.
	Timeout, Check, DatabaseAge time.Duration
}

// Config describes the duty. All fields but Scanners, HonourVEX, HonourCopiedVEX, Bearer and Cache are required.
type Config struct {
	Scanners []Scanner
	// InUse is for how long after its last push or pull an image is scanned again.
	InUse time.Duration
	// HonourVEX are patterns of repositories. Danger: who may push to one of them can open every gate for an image that they have.
	HonourVEX []string
	// HonourCopiedVEX are patterns of repositories. Where HonourVEX matches too, the statements that a mirror, an import or a proxy
	// copied there count as well.
	HonourCopiedVEX []string

	Ledger meta.Ledger
	Log    *slog.Logger
	// Directory is for the files of programs. It is made when one runs.
	Directory string
	// Registry answers the URL at which scanners pull; empty until there is one. Authority answers the PEM that programs need
	// to believe it, or nil.
	Registry  func() string
	Authority func() []byte
	// Token makes the right to pull one image. It is a bearer token and the password of User; with Bearer only the first.
	Token  func(scanner, repository string, image meta.Digest, lifetime time.Duration) (string, error)
	User   string
	Bearer bool
	// Transport makes one for an adapter or a Trivy server.
	Transport func() *http.Transport
	// Open reads a blob from an offset.
	Open func(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error)
	// Cache completes the images of pull-through caches.
	Cache Cache
	// Scanned hears of each scan that has ended: done, failed or unscannable. It must not block.
	Scanned func(scanner, outcome string, took time.Duration)
}

// Cache fetches content from the upstream of a pull-through cache. Its methods do nothing in other repositories.
type Cache interface {
	// FetchLayers returns when the repository has the configuration and all layers of a manifest.
	FetchLayers(ctx context.Context, repository string, manifest meta.Digest) error
	// FetchAttestations fetches the manifests that are attached to an image.
	FetchAttestations(ctx context.Context, repository string, image meta.Digest) error
}

// Scans is the duty. Safe for concurrent use.
type Scans struct {
	cfg     Config
	drivers []driver
	// leading is the term; nil on a follower.
	leading atomic.Pointer[term]
}

// Open reads the adapters' authorities, and starts nothing.
func Open(c Config) (*Scans, error) {
	s := &Scans{cfg: c}
	for _, one := range c.Scanners {
		r := runner{home: filepath.Join(c.Directory, one.Name), scratch: s.scratch(), env: one.Env, authority: c.Authority}
		switch {
		case one.Trivy != "":
			s.drivers = append(s.drivers, &trivy{runner: r, path: one.Trivy, transport: c.Transport})
		case len(one.Command) > 0:
			s.drivers = append(s.drivers, &program{r, one.Command})
		default:
			a := &adapter{one, c.Transport(), c.Bearer}
			if err := a.trust(); err != nil {
				return nil, fmt.Errorf("read the CA file of scanner %s: %w", one.Name, err)
			}
			s.drivers = append(s.drivers, a)
		}
	}
	return s, nil
}

// Close ends the idle connections. Call it after Lead has returned.
func (s *Scans) Close() {
	for _, d := range s.drivers {
		if a, ok := d.(*adapter); ok {
			a.transport.CloseIdleConnections()
		}
	}
}

// scratch has a name that no scanner can have.
func (s *Scans) scratch() string { return filepath.Join(s.cfg.Directory, ".runs") }

// term is the duty under one leadership.
type term struct {
	*Config
	lanes []*lane
	// cursor is the last event that was dealt with. Its zero is before the first look.
	cursor meta.EventCursor
	// isolated is true once the cluster has version 10.
	isolated bool
}

// Lead does the duty until ctx ends. Calls must not overlap. Without scanners it removes the rows of former ones, and rests.
func (s *Scans) Lead(ctx context.Context) error {
	t := &term{Config: &s.cfg}
	for !t.begin(ctx) {
		if !pace.Wait(ctx, lookEvery) {
			return nil
		}
	}
	if err := os.RemoveAll(s.scratch()); err != nil { // of a node that was killed
		t.Log.Warn("failed to remove temporary scanner files", "error", err)
	}
	var all sync.WaitGroup
	defer all.Wait()
	for i, one := range t.Scanners {
		l := newLane(t.Config, one, s.drivers[i])
		t.lanes = append(t.lanes, l)
		all.Go(func() { l.run(ctx) })
	}
	s.leading.Store(t)
	defer s.leading.Store(nil)
	for failing := false; ; {
		err := t.look(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			t.Log.Warn("scanning cannot read changes from the metadata store; retrying", "error", err)
		}
		if failing = err != nil; !failing && len(t.lanes) == 0 {
			<-ctx.Done()
		}
		if !pace.Wait(ctx, lookEvery) {
			return nil
		}
	}
}

// begin says whether scans may run. A pause begins only with a restore, so none comes within a term.
func (t *term) begin(ctx context.Context) (may bool) {
	err := t.view(ctx, func(v *meta.View) error {
		paused, err := v.Paused()
		t.isolated = v.IsolatesAttachments()
		may, t.cursor = !paused && v.Proxies().Possible() == nil && t.Registry() != "", meta.EventCursor{Index: v.Index(), N: 1<<32 - 1}
		return err
	})
	return may && err == nil
}

// view reads the leader's own state, which has all that it has proposed.
func (c *Config) view(ctx context.Context, fn func(*meta.View) error) error {
	return c.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func (c *Config) propose(ctx context.Context, command *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	_, err := job.Propose(ctx, c.Ledger, "system:scan", command)
	return err
}

// Figure is how one scanner stands.
type Figure = struct {
	Name string
	Up   bool
	// Database is when that was made; zero if the scanner does not say.
	Database time.Time
	// Waiting counts the images in its queue.
	Waiting int
}

// Figures are those of the scanners that the leader has asked; on other nodes there are none.
func (s *Scans) Figures() (out []Figure) {
	if t := s.leading.Load(); t != nil {
		for _, l := range t.lanes {
			if h := l.health.Load(); h != nil {
				out = append(out, Figure{l.Name, h.trouble == "", l.database(h), l.queue.Len()})
			}
		}
	}
	return out
}

// secrets are the values among a scanner's settings that may be some.
func (s Scanner) secrets() (out []string) {
	for _, values := range s.Headers {
		out = slices.Concat(out, values)
	}
	return append(out, secretsOf(s.Env)...)
}
