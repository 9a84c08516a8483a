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

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MaxScanners is the maximum number of scanners that the metadata store accepts.
const MaxScanners = 8

const (
	// pollInterval is the delay between polls of the metadata store.
	pollInterval = time.Second
	// ledgerTimeout limits a proposal.
	ledgerTimeout = 30 * time.Second
)

// Scanner configures one scanner. Exactly one of URL, Trivy and Command must be set, and all durations and counts must be
// positive.
type Scanner struct {
	// Name identifies the scanner in reports. It must be safe to use as a directory name.
	Name string
	// URL is the address of an adapter, with or without /api/v1. Headers are sent with every request. CAFile, if set,
	// holds the adapter's CA, which replaces the system roots.
	URL, CAFile string
	Headers     map[string][]string
	// Trivy is the path or name of the Trivy executable. Command is another program and its arguments. Env holds
	// additional environment variables for either.
	Trivy   string
	Command []string
	Env     map[string]string
	// Repositories holds the patterns of the repositories to scan. If it is empty, all are scanned.
	Repositories []string
	// Concurrency is the number of concurrent scans.
	Concurrency int64
	// Timeout limits a scan, including its time in the scanner's own queue. Check is the interval between health checks.
	// DatabaseAge is the age above which the scanner's database is reported as outdated.
	Timeout, Check, DatabaseAge time.Duration
	// Memory is the number of bytes above which a run of Trivy or Command is killed, on Linux. 0 means no limit.
	Memory int64
}

// Config configures Scans. All fields except Scanners, HonourVEX, HonourCopiedVEX, Loopback, Bearer, Store and Cache are required.
type Config struct {
	Scanners []Scanner
	// InUse is how long after its last push or pull an image keeps being rescanned.
	InUse time.Duration
	// HonourVEX holds the patterns of the repositories whose VEX statements are trusted. Anyone who can push to such a
	// repository can exempt the images in it from every vulnerability policy.
	HonourVEX []string
	// HonourCopiedVEX holds the patterns of the repositories in which statements copied by a mirror, an import or a proxy
	// are trusted too, provided that HonourVEX also matches.
	HonourCopiedVEX []string

	Ledger meta.Ledger
	Log    *slog.Logger
	// Directory holds the files of scanner programs. It is created when one runs.
	Directory string
	// Registry returns the URL from which scanners pull, or "" if it is not known yet. Authority returns the PEM
	// certificates that programs need to trust that URL, or nil.
	Registry  func() string
	Authority func() []byte
	// Loopback is the registry's handler. If it is set, scanner programs pull from a loopback port instead of from Registry.
	// LoopbackOnlyTrivy optionally excludes other programs, which may need HTTPS or pass the address to another host.
	Loopback          http.Handler
	LoopbackOnlyTrivy bool
	// Token issues a token that can pull one image. It works as a bearer token and, unless Bearer is set, as the password
	// of User.
	Token  func(scanner, repository string, image meta.Digest, lifetime time.Duration) (string, error)
	User   string
	Bearer bool
	// Transport returns a new transport for an adapter or a Trivy server.
	Transport func() *http.Transport
	// Open reads a blob, starting at offset.
	Open func(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error)
	// Store receives package lists, and StoreName is its name in the metadata. Admit returns an error while the store is not
	// the cluster's. If Store is nil, the other two are unused.
	Store     blobs.Store
	StoreName string
	Admit     func(context.Context) error
	// Attempts names new storage keys. It may be nil.
	Attempts blobs.Attempts
	// Replicate copies new objects to other regions as required, and returns the IDs of the stores that have them. It may be nil.
	Replicate func(context.Context, ...*metav1.CopiedBlob) ([]uint64, error)
	// Cache fetches the missing content of images in pull-through caches.
	Cache Cache
	// Scanned is called after each scan, with the outcome "done", "failed" or "unscannable". It must not block.
	Scanned func(scanner, outcome string, took time.Duration)
}

// Cache fetches content from the upstream of a pull-through cache. Its methods do nothing in other repositories.
type Cache interface {
	// FetchLayers returns when the repository has the configuration and all layers of a manifest.
	FetchLayers(ctx context.Context, repository string, manifest meta.Digest) error
	// FetchAttestations fetches the manifests that are attached to an image.
	FetchAttestations(ctx context.Context, repository string, image meta.Digest) error
}

// Scans is the leader job that scans images. It is safe for concurrent use.
type Scans struct {
	cfg     Config
	drivers []driver
	// leading is the current term, or nil if this node is not the leader.
	leading atomic.Pointer[term]
}

// Open creates the scanner drivers and reads the adapters' CA files. It starts no goroutines.
func Open(c Config) (*Scans, error) {
	s := &Scans{cfg: c}
	for _, scanner := range c.Scanners {
		r := runner{
			home: filepath.Join(c.Directory, scanner.Name), scratch: s.scratch(),
			env: scanner.Env, authority: c.Authority, memory: scanner.Memory,
		}
		switch {
		case scanner.Trivy != "":
			s.drivers = append(s.drivers, &trivy{runner: r, path: scanner.Trivy, transport: c.Transport})
		case len(scanner.Command) > 0:
			s.drivers = append(s.drivers, &commandDriver{r, scanner.Command})
		default:
			a := &adapter{scanner, c.Transport(), c.Bearer}
			if err := a.loadCA(); err != nil {
				return nil, fmt.Errorf("read the CA file of scanner %s: %w", scanner.Name, err)
			}
			s.drivers = append(s.drivers, a)
		}
	}
	return s, nil
}

// Close closes idle connections. Call it after Lead has returned.
func (s *Scans) Close() {
	for _, d := range s.drivers {
		if a, ok := d.(*adapter); ok {
			a.transport.CloseIdleConnections()
		}
	}
}

// scratch returns the parent of the temporary run directories. Its name is not a valid scanner name.
func (s *Scans) scratch() string { return filepath.Join(s.cfg.Directory, ".runs") }

// term is the leader job's state during one term.
type term struct {
	*Config
	pipelines []*pipeline
	// cursor is the position of the last processed event.
	cursor meta.EventCursor
	// isolated is true once the cluster has reached command version 10, which stores attachments per repository.
	isolated bool
	// strictVEX is true once it has reached version 12.
	strictVEX bool
}

// Lead scans images until ctx is done. Calls must not overlap. Without scanners, it removes the rows of former scanners
// and returns.
func (s *Scans) Lead(ctx context.Context) error {
	t := &term{Config: &s.cfg}
	for !t.begin(ctx) {
		health.Schedule(ctx, time.Time{}, time.Time{})
		if !pace.Wait(ctx, pollInterval) {
			return nil
		}
	}
	if err := os.RemoveAll(s.scratch()); err != nil { // left behind if the node was killed
		t.Log.Warn("failed to remove temporary scanner files", "error", err)
	}
	var all sync.WaitGroup
	defer all.Wait()
	for i, scanner := range t.Scanners {
		p := newPipeline(t.Config, scanner, s.drivers[i])
		t.pipelines = append(t.pipelines, p)
		all.Go(func() { p.run(ctx) })
	}
	s.leading.Store(t)
	defer s.leading.Store(nil)
	health.Watch(ctx, t.checkScanners)
	for failing := false; ; {
		health.Progress(ctx)
		err := t.poll(ctx)
		health.Done(ctx, err, time.Now().Add(pollInterval))
		if err != nil && !failing && ctx.Err() == nil {
			t.Log.Warn("scanning cannot read changes from the metadata store; retrying", "error", err)
		}
		failing = err != nil
		if !failing && len(t.pipelines) == 0 {
			return nil
		}
		if !pace.Wait(ctx, pollInterval) {
			return nil
		}
	}
}

// begin initializes the term and reports whether scans may run. Only a restore pauses a cluster, so a pause cannot start
// within a term.
func (t *term) begin(ctx context.Context) (allowed bool) {
	err := t.view(ctx, func(v *meta.View) error {
		paused, err := v.Paused()
		t.isolated, t.strictVEX = v.IsolatesAttachments(), v.MatchesVEXStrictly()
		allowed, t.cursor = !paused && v.Proxies().Possible() == nil && t.Registry() != "", meta.EventCursor{Index: v.Index(), N: 1<<32 - 1}
		return err
	})
	return allowed && err == nil
}

// view reads the leader's local state, which includes all of its own writes.
func (c *Config) view(ctx context.Context, fn func(*meta.View) error) error {
	return c.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func (c *Config) propose(ctx context.Context, command *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	_, err := job.Propose(ctx, c.Ledger, "system:scan", command)
	return err
}

// Figure holds the statistics of one scanner that are exported as metrics.
type Figure = struct {
	Name string
	Up   bool
	// Database is the build time of the vulnerability database, or zero if the scanner does not report it.
	Database time.Time
	// Waiting counts the queued images.
	Waiting int
}

// Figures returns the statistics of each scanner that has had a health check. It returns nil except on the leader.
func (s *Scans) Figures() (out []Figure) {
	if t := s.leading.Load(); t != nil {
		for _, p := range t.pipelines {
			if h := p.health.Load(); h != nil {
				out = append(out, Figure{p.Name, h.downReason == "", p.database(h), p.queue.Len()})
			}
		}
	}
	return out
}

// secrets returns the values in a scanner's settings that may be secret.
func (s Scanner) secrets() (out []string) {
	for _, values := range s.Headers {
		out = slices.Concat(out, values)
	}
	return append(out, secretsOf(s.Env)...)
}
