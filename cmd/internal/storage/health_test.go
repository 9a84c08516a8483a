package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

// errForbidden affects all requests to the test's store, and errIsolated only one.
var errForbidden, errIsolated = errors.New("forbidden"), errors.New("odd")

// healthFixture is a running storeHealth whose probe fails while forbidden is set. It must be used inside synctest.
type healthFixture struct {
	*storeHealth
	forbidden atomic.Bool
	probes    atomic.Int64
	// tooLarge makes the test uploads fail, and uploads counts them.
	tooLarge atomic.Bool
	uploads  atomic.Int64
}

func newHealthFixture(t *testing.T) *healthFixture {
	p := &healthFixture{storeHealth: newStoreHealth(func(err error) string {
		if errors.Is(err, errForbidden) {
			return "mend it"
		}
		return ""
	}, slog.New(slog.DiscardHandler))}
	p.probe = func(context.Context) error {
		p.probes.Add(1)
		if p.forbidden.Load() {
			return errForbidden
		}
		return nil
	}
	p.probeUpload = func(context.Context) error {
		p.uploads.Add(1)
		if p.tooLarge.Load() {
			return errForbidden
		}
		return nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	synctest.Wait()
	return p
}

func (p *healthFixture) checkProblem(t *testing.T, when, want string) {
	t.Helper()
	synctest.Wait()
	if got := p.problem(); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s: got %q, expected %q", when, got, want)
	}
}

func TestProbeDetectsRejectedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newHealthFixture(t)
		time.Sleep(observationTTL + probeInterval)
		p.checkProblem(t, "all is well", "")
		p.forbidden.Store(true)
		time.Sleep(observationTTL + probeInterval)
		p.checkProblem(t, "keys were rotated", "it rejects writes: mend it")
		rejected := p.probeError()
		p.forbidden.Store(false)
		time.Sleep(2 * probeInterval)
		p.checkProblem(t, "they are right again", "")
		if accepted := p.probeError(); !errors.Is(rejected, errForbidden) || accepted != nil {
			t.Errorf("the probes returned %v and %v", rejected, accepted)
		}
	})
}

func TestHealthFollowsRequestsAndIgnoresIsolatedErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newHealthFixture(t)
		call := func(action string, err error) { p.Observe(blobs.Call{Action: action, Err: err}) }
		for range 2 * maxRejections {
			call("close", errIsolated)
			call("open", blobs.ErrNotFound)
		}
		p.checkProblem(t, "odd requests", "")
		call("close", errForbidden)
		p.checkProblem(t, "one refusal, and the probe is allowed", "")
		if p.probes.Load() != 1 {
			t.Errorf("the probe was asked %d times, expected once, at once", p.probes.Load())
		}
		call("close", errForbidden)
		call("finish", nil)
		call("close", errForbidden)
		call("writer", nil)
		call("close", errForbidden)
		p.checkProblem(t, "a push succeeded in between", "")
		call("write", errForbidden)
		p.checkProblem(t, "three in a row", "it rejects writes")
		time.Sleep(2 * probeInterval)
		p.checkProblem(t, "the probe is allowed, but pushes were not", "it rejects writes")
		call("finish", nil)
		p.checkProblem(t, "a push succeeds", "")
		p.forbidden.Store(true)
		call("save", errForbidden)
		p.checkProblem(t, "one refusal, and the probe is refused", "it rejects writes")
		p.forbidden.Store(false)
		for range maxRejections {
			call("open", errForbidden)
		}
		call("close", nil)
		p.checkProblem(t, "reads alone", "it rejects reads")
	})
}

// sizeLimitedStore rejects one action, "close" or "finish", for uploads of more than one byte.
type sizeLimitedStore struct {
	blobs.Store
	rejects string
}

func (s *sizeLimitedStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	w, err := s.Store.Writer(ctx, a)
	if s.rejects == "close" && a.Length > 1 {
		return rejectedWriter{w}, err
	}
	return w, err
}

func (s *sizeLimitedStore) Finish(ctx context.Context, name blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if s.rejects == "finish" && p.Size > 1 {
		return blobs.Finished{}, errForbidden
	}
	return s.Store.Finish(ctx, name, p)
}

type rejectedWriter struct{ blobs.Writer }

func (w rejectedWriter) Close(context.Context) (blobs.Progress, error) {
	w.Abandon()
	return blobs.Progress{}, errForbidden
}

func TestSmallWritesDoNotHideRejectedLayers(t *testing.T) {
	for _, action := range []string{"close", "finish"} {
		synctest.Test(t, func(t *testing.T) {
			p, driver := newHealthFixture(t), &sizeLimitedStore{Store: mem.New(0)}
			store := blobs.Meter(driver, p)
			push := func(size int64) {
				name := blobs.Name{Epoch: "e", Upload: strings.ToLower(rand.Text()), Attempt: "a"}
				w, err := store.Writer(t.Context(), blobs.Attempt{Name: name, PartBase: 1, Length: size})
				if err != nil {
					t.Fatal(err)
				}
				w.Write(make([]byte, size))
				if progress, err := w.Close(t.Context()); err == nil {
					store.Finish(t.Context(), name, progress)
				}
			}
			for end, repair := range map[string]func(){
				"a large layer is accepted": func() { push(100) },
				"the rejections have ended": func() { time.Sleep(observationTTL) },
			} {
				driver.rejects = action
				for range maxRejections {
					push(100)
					push(1)
					time.Sleep(2 * probeInterval)
				}
				p.checkProblem(t, action+" is rejected", "it rejects writes")
				driver.rejects = ""
				repair()
				p.checkProblem(t, end, "")
			}
		})
	}
}

func TestProbesAreInfrequent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newHealthFixture(t)
		time.Sleep(time.Hour)
		if p.probes.Load() > int64(time.Hour/observationTTL)+1 {
			t.Errorf("asked %d times in an hour", p.probes.Load())
		}
		before := p.probes.Load()
		for range 60 {
			p.Observe(blobs.Call{Action: "finish"})
			time.Sleep(observationTTL / 2)
		}
		if p.probes.Load() != before {
			t.Errorf("asked %d times although pushes succeeded", p.probes.Load()-before)
		}
	})
}

func TestAFullStoreDiffersFromOtherRejections(t *testing.T) {
	for cause, want := range map[error]bool{blobs.ErrNoRoom: true, errForbidden: false} {
		h := newStoreHealth(error.Error, slog.New(slog.DiscardHandler))
		for range maxRejections {
			h.record(&h.writes, cause)
		}
		if h.isFull.Load() != want {
			t.Errorf("%v: isFull should be %v", cause, want)
		}
	}
}

// An environment variable overrides the keys in the file, so the status must not suggest that SIGHUP helps.
func TestAProblemNamesTheVariableThatOverridesTheKeys(t *testing.T) {
	const file = "version: 0.1\nstorage: {s3: {bucket: b, region: r, accesskey: a, secretkey: new}}\n"
	for _, variable := range []string{"REGISTRY_STORAGE_S3_SECRETKEY=old", "REGISTRY_STORAGE_S3_SECRETKEY=new", "REGISTRY_LOG_LEVEL=info"} {
		s := &Store{health: newStoreHealth(func(error) string { return "was it rotated? Send SIGHUP" }, slog.New(slog.DiscardHandler))}
		s.SetFixedCredentials(parseConfig(t, file, variable).FixedStoreKeys())
		for range maxRejections {
			s.health.record(&s.health.writes, errors.New("refused"))
		}
		name, _, _ := strings.Cut(variable, "=")
		want := "$" + name + " overrides the file; a variable changes only with a restart"
		if got := s.health.problem(); strings.Contains(got, want) != strings.Contains(name, "S3") {
			t.Errorf("%s: status says %q", variable, got)
		}
	}
}

func TestRejectedLargeLayersFailTheProbeUntilTheRepair(t *testing.T) {
	for _, cause := range []string{"push", "peer"} {
		synctest.Test(t, func(t *testing.T) {
			p := newHealthFixture(t)
			p.tooLarge.Store(true)
			if cause == "push" {
				p.Observe(blobs.Call{Action: "close", UploadSize: 9 << 20, Err: errForbidden})
			} else {
				p.probeForPeer(t.Context())
			}
			time.Sleep(time.Hour)
			p.Observe(blobs.Call{Action: "finish", UploadSize: 1})
			p.checkProblem(t, cause, "it rejects large layers")
			rejected := p.probeError()
			p.tooLarge.Store(false)
			time.Sleep(observationTTL + probeInterval)
			p.checkProblem(t, "after the repair", "")
			p.uploads.Store(0)
			p.probeForPeer(t.Context())
			time.Sleep(time.Hour)
			if rejected == nil || p.probeError() != nil || p.uploads.Load() > 0 {
				t.Errorf("%s: got %v, and then %v and %d more uploads", cause, rejected, p.probeError(), p.uploads.Load())
			}
		})
	}
}
