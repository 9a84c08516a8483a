package oci

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sharedRand is a random source that is safe for concurrent use.
type sharedRand struct {
	mu  sync.Mutex
	rng *rand.Rand
}

func newSharedRand(seed uint64) *sharedRand { return &sharedRand{rng: rand.New(rand.NewPCG(seed, 11))} }

func (d *sharedRand) n(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.IntN(n)
}

// lossyLedger randomly loses commands or their responses.
type lossyLedger struct {
	meta.Ledger
	random *sharedRand
}

func (l *lossyLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	lost := func(kind metav1.Kind) error { return meta.Refuse(kind, metav1.Noun_NOUN_CLUSTER, "lost") }
	switch l.random.n(12) {
	case 0:
		return nil, lost(metav1.Kind_KIND_UNAVAILABLE)
	case 1:
		_, err := l.Ledger.Propose(ctx, c)
		return nil, errors.Join(lost(metav1.Kind_KIND_OUTCOME_UNKNOWN), err)
	}
	return l.Ledger.Propose(ctx, c)
}

// flakyStore fails calls at random, before or after they take effect.
type flakyStore struct {
	blobs.Store
	random *sharedRand
}

func (s *flakyStore) fails() error {
	if s.random.n(15) == 0 {
		return fmt.Errorf("shaken: %w", blobs.ErrUnavailable)
	}
	return nil
}

func (s *flakyStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	if err := s.fails(); err != nil {
		return nil, err
	}
	w, err := s.Store.Writer(ctx, a)
	return &flakyWriter{w, s}, err
}

func (s *flakyStore) Finish(ctx context.Context, n blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if err := s.fails(); err != nil {
		return blobs.Finished{}, err
	}
	f, err := s.Store.Finish(ctx, n, p)
	if failed := s.fails(); err == nil && failed != nil {
		return blobs.Finished{}, failed
	}
	return f, err
}

type flakyWriter struct {
	blobs.Writer
	s *flakyStore
}

func (w *flakyWriter) Close(ctx context.Context) (blobs.Progress, error) {
	if err := w.s.fails(); err != nil {
		w.Abandon()
		return blobs.Progress{}, err
	}
	return w.Writer.Close(ctx)
}

// storm simulates many clients that write to a few uploads through several nodes. Each upload receives two different
// contents of the same length. Requests are repeated, interrupted and canceled at random.
type storm struct {
	*rig
	random *sharedRand
	nodes  []string
	// pair returns two contents of the same length.
	pair       func(n int) [2][]byte
	rendezvous chan struct{}

	// mu guards the fields below.
	mu   sync.Mutex
	locs []string
	// contents maps each upload to its pair. About half of the uploads share the first pair.
	contents map[string][2][]byte
	bad      []string
}

func (s *storm) errorf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bad = append(s.bad, fmt.Sprintf(format, args...))
}

// send sends a request to a random node. It returns status 0 if the request fails.
func (s *storm) send(method, path string, body io.Reader, header ...string) (status int, answer http.Header) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.nodes[s.random.n(len(s.nodes))]+path, body)
	if err != nil {
		s.errorf("%v", err)
		return 0, nil
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := s.client.Do(req)
	if err != nil {
		return 0, nil
	}
	text, _ := io.ReadAll(res.Body)
	_ = res.Body.Close()
	if res.StatusCode >= 500 && res.StatusCode != http.StatusServiceUnavailable || strings.Contains(string(text), `"errors":[]`) {
		s.errorf("%s %s: %d %s", method, path, res.StatusCode, text)
	}
	return res.StatusCode, res.Header
}

// offsetOf returns the offset of an upload, or -1 if the status request fails.
func (s *storm) offsetOf(loc string) int {
	status, header := s.send("GET", loc, nil)
	end := 0
	if status != http.StatusNoContent {
		return -1
	}
	if _, err := fmt.Sscanf(header.Get("Range"), "0-%d", &end); err != nil {
		s.errorf("range %q", header.Get("Range"))
	}
	if end > 0 {
		end++
	}
	return end
}

// location returns a new or recent upload, which other clients may also be writing.
func (s *storm) location() string {
	s.mu.Lock()
	if n := len(s.locs); n > 0 && s.random.n(8) > 0 {
		defer s.mu.Unlock()
		return s.locs[n-1-s.random.n(min(n, 2))]
	}
	s.mu.Unlock()
	status, header := s.send("POST", "/v2/a/blobs/uploads/", nil)
	if status != http.StatusAccepted {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	loc := header.Get("Location")
	s.locs = append(s.locs, loc)
	s.contents[loc] = s.pair(s.random.n(2) * len(s.locs))
	return loc
}

// content returns one of the upload's two contents at random.
func (s *storm) content(loc string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.contents[loc][s.random.n(2)]
}

// body returns a reader for data that randomly breaks, hides its length, or pauses while other requests run.
func (s *storm) body(data []byte, depth int) io.Reader {
	switch s.random.n(6) {
	case 0:
		return &breakingReader{bytes.NewReader(data), func() error { return io.ErrClosedPipe }}
	case 1:
		return struct{ io.Reader }{bytes.NewReader(data)}
	case 2, 3, 4:
		if depth >= 3 {
			break
		}
		half := s.random.n(len(data) + 1)
		meanwhile := &breakingReader{bytes.NewReader(data[:half]), func() error {
			if s.random.n(4) == 0 {
				s.step(depth + 1)
				return io.EOF
			}
			select { // Two paused requests resume together.
			case s.rendezvous <- struct{}{}:
			case <-s.rendezvous:
			case <-time.After(5 * time.Millisecond): // No other request has paused.
			}
			return io.EOF
		}}
		return io.MultiReader(meanwhile, bytes.NewReader(data[half:]))
	}
	return bytes.NewReader(data)
}

// step sends one random upload request. At a depth above 0, it runs while another request's body is paused.
func (s *storm) step(depth int) {
	loc := s.location()
	if loc == "" {
		return
	}
	data := s.content(loc)
	at := s.offsetOf(loc)
	if at < 0 || at > len(data) {
		return
	}
	end := len(data) // Send everything half of the time, so that complete uploads await their commit while others keep writing.
	if s.random.n(2) == 0 {
		end = at + s.random.n(len(data)-at+1)
	}
	var header []string
	if s.random.n(2) == 0 && end > at {
		header = []string{"Content-Range", fmt.Sprintf("%d-%d", at, end-1)}
	}
	switch s.random.n(12) {
	case 0:
		s.send("DELETE", loc, nil)
	case 1, 2:
		s.send("PUT", loc+"?digest="+sha(data), nil)
	case 3, 4, 5:
		if header != nil {
			header[1] = fmt.Sprintf("%d-%d", at, len(data)-1)
		}
		s.send("PUT", loc+"?digest="+sha(data), s.body(data[at:], depth), header...)
	case 6:
		s.send("POST", "/v2/a/blobs/uploads/?digest="+sha(data), s.body(data, depth))
	default:
		s.send("PATCH", loc, s.body(data[at:end], depth), header...)
	}
}

func TestNoStormMakesABlobOfOtherBytes(t *testing.T) {
	seeds := uint64(40)
	if os.Getenv("BRIEF") != "" {
		seeds = 16
	}
	stores(t, func(t *testing.T, store blobs.Store) {
		committed := 0
		for seed := range seeds {
			d := newSharedRand(seed)
			s := &storm{random: d, rendezvous: make(chan struct{}), contents: map[string][2][]byte{}}
			s.rig = newRigOn(t, &flakyStore{store, d}, func(c *Config) {
				c.Ledger = &lossyLedger{c.Ledger, d}
				c.SaveBytes = 2 << 10
			})
			s.nodes = []string{s.url}
			for range 2 {
				_, url := s.node()
				s.nodes = append(s.nodes, url)
			}
			unit := 1 << 10
			if seed%2 == 1 {
				unit = 100 // Smaller than a part, so the upload is a single object whose completeness is checked only by length.
			}
			shared := content("shared", 4*unit)
			s.pair = func(n int) (p [2][]byte) {
				for i := range p {
					p[i] = append(bytes.Clone(shared), content(fmt.Sprint(seed, n, i), 5*unit)...)
				}
				return p
			}
			var clients sync.WaitGroup
			for range 4 {
				clients.Go(func() {
					for range 12 {
						s.step(0)
					}
				})
			}
			clients.Wait()
			seen := map[string]bool{}
			for _, pair := range s.contents {
				for _, data := range pair {
					if seen[string(data)] {
						continue
					}
					seen[string(data)] = true
					p := s.do("GET", "/v2/a/blobs/"+sha(data), nil)
					if p.StatusCode == 200 && !bytes.Equal(p.body, data) {
						t.Errorf("seed %d: the blob has other bytes", seed)
					}
					if p.StatusCode == 200 {
						committed++
					}
				}
			}
			for _, text := range s.bad {
				t.Errorf("seed %d: %s", seed, text)
			}
		}
		if committed == 0 {
			t.Error("nothing was ever committed")
		}
		t.Logf("%d blobs committed", committed)
	})
}
