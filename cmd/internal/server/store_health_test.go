package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// errForbidden is what the store of these tests answers to everybody, errOdd to one request.
var errForbidden, errOdd = errors.New("forbidden"), errors.New("odd")

// probed is a storeHealth whose probe answers what a test says, and that runs in a bubble of synctest.
type probed struct {
	*storeHealth
	answer error
	asked  int
}

func newProbed(t *testing.T) *probed {
	p := &probed{storeHealth: newStoreHealth(func(err error) string {
		if errors.Is(err, errForbidden) {
			return "mend it"
		}
		return ""
	}, slog.New(slog.DiscardHandler))}
	p.probe = func(context.Context) error { p.asked++; return p.answer }
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	synctest.Wait()
	return p
}

func (p *probed) says(t *testing.T, when, want string) {
	t.Helper()
	synctest.Wait()
	if got := p.problem(); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s: got %q, expected %q", when, got, want)
	}
}

func TestARefusalIsNoticedWithoutAPush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProbed(t)
		time.Sleep(probeAfter + probeAgain)
		p.says(t, "all is well", "")
		p.answer = errForbidden
		time.Sleep(probeAfter + probeAgain)
		p.says(t, "keys were rotated", "it rejects writes: mend it")
		p.answer = nil
		time.Sleep(2 * probeAgain)
		p.says(t, "they are right again", "")
	})
}

func TestRealRequestsAreBelievedAndOddOnesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProbed(t)
		call := func(action string, err error) { p.Observe(blobs.Call{Action: action, Err: err}) }
		for range 2 * refusalsBelieved {
			call("close", errOdd)
			call("open", blobs.ErrNotFound)
		}
		p.says(t, "odd requests", "")
		call("close", errForbidden)
		p.says(t, "one refusal, and the probe is allowed", "")
		if p.asked != 1 {
			t.Errorf("the probe was asked %d times, expected once, at once", p.asked)
		}
		call("close", errForbidden)
		call("finish", nil)
		call("close", errForbidden)
		call("writer", nil)
		call("close", errForbidden)
		p.says(t, "a push succeeded in between", "")
		call("write", errForbidden)
		p.says(t, "three in a row", "it rejects writes")
		time.Sleep(2 * probeAgain)
		p.says(t, "the probe is allowed, but pushes were not", "it rejects writes")
		call("finish", nil)
		p.says(t, "a push succeeds", "")
		p.answer = errForbidden
		call("save", errForbidden)
		p.says(t, "one refusal, and the probe is refused", "it rejects writes")
		p.answer = nil
		for range refusalsBelieved {
			call("open", errForbidden)
		}
		call("close", nil)
		p.says(t, "reads alone", "it rejects reads")
	})
}

func TestAStoreThatIsIdleIsSeldomAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProbed(t)
		time.Sleep(time.Hour)
		if p.asked > int(time.Hour/probeAfter)+1 {
			t.Errorf("asked %d times in an hour", p.asked)
		}
		before := p.asked
		for range 60 {
			p.Observe(blobs.Call{Action: "finish"})
			time.Sleep(probeAfter / 2)
		}
		if p.asked != before {
			t.Errorf("asked %d times although pushes succeeded", p.asked-before)
		}
	})
}
