package notify

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// inOutage runs a test with a receiver that drops duplicate IDs and fails on all new tags, so that it accepts every
// probe.
func inOutage(t *testing.T, test func(*harness)) {
	withHarness(t, func(w *harness) {
		w.seen = map[string]bool{}
		w.create("a/r", "", "tag", "repository")
		w.push("a/x", "v0")
		w.wantDelivered("r", "repository.create v0")
		w.rejectPrefix("v", 500)
		test(w)
	})
}

func (w *harness) move(tag, image string) {
	w.do(`put_manifest {repository: "a/x" digest: "\x01%32s" media_type: "m" body: "b" size: 1 tags: %q}`, image, tag)
}

func (w *harness) wantDigest(tag, image string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !strings.HasSuffix(w.digests[tag], fmt.Sprintf("%x", image)) {
		w.t.Errorf("the receiver has %s as %s, want the end %x", tag, w.digests[tag], image)
	}
}

func TestOutageOfDeduplicatingReceiverLosesNoEvent(t *testing.T) {
	for _, c := range []struct {
		tags  string
		lasts time.Duration
		want  string
	}{
		{"v1", time.Hour, "v1(again)"},
		{"v1 v2 v3", time.Hour, "v1(again) v2 v3"},
		{"v1 v2 v3", 5 * time.Hour, "v1(again) v2(again) v3"},
	} {
		inOutage(t, func(w *harness) {
			w.push("a/x", c.tags)
			time.Sleep(c.lasts / 2)
			w.start()
			time.Sleep(c.lasts/2 + time.Millisecond) // between two rounds
			w.respondWith(nil)
			w.wantDelivered("r", c.want)
			w.wantAdvice("")
		})
	}
}

func TestIgnoredEventDoesNotEndOutage(t *testing.T) {
	inOutage(t, func(w *harness) {
		w.push("a/x", "v1")
		w.blob("a/new")
		time.Sleep(time.Hour)
		w.respondWith(nil)
		w.wantDelivered("r", "repository.create v1(again)")
	})
}

func TestSupersededEventIsFollowedByCurrentDigest(t *testing.T) {
	inOutage(t, func(w *harness) {
		w.move("v", "A")
		w.move("v", "B")
		time.Sleep(time.Hour)
		status := 500
		w.respondWith(func(_ context.Context, _, event string) int {
			if event == "v" {
				status = 200
			}
			return status
		})
		w.wantDelivered("r", "v v(again) v(now)")
		w.wantDigest("v", "B")
		w.wantAdvice("")
	})
}

func TestResentEventBecomesLastDeliveryAndProbe(t *testing.T) {
	inOutage(t, func(w *harness) {
		w.rejectPrefix("v", 400)
		w.move("v0", "B")
		time.Sleep(5 * time.Minute)
		w.stop()
		w.seen = nil
		w.rejectPrefix("bad", 400)
		w.start()
		w.wantDelivered("r", "")
		w.do(`resend_notices {name: "a/r"}`)
		w.wantDelivered("r", "v0(again)")
		v := w.State().View()
		defer v.Close()
		row, _ := v.Webhooks().Named("a/r")
		if age := time.Since(w.n.Describe(v, row).GetDelivered().AsTime()); age > time.Minute {
			t.Errorf("the last delivery was %v ago", age)
		}
		w.start()
		w.push("a/x", "bad")
		time.Sleep(5 * time.Minute)
		w.wantDelivered("r", "v0")
		w.wantDigest("v0", "B")
	})
}

func TestResentEventIsFollowedByCurrentDigestAfterARename(t *testing.T) {
	inOutage(t, func(w *harness) {
		w.rejectPrefix("v", 400)
		w.move("v", "A")
		time.Sleep(5 * time.Minute)
		w.respondWith(nil)
		w.move("v", "B")
		w.do(`start_rename {from: "a/x" repository: "a/y"}`)
		for range 3 {
			w.do(`continue_rename {from: "a/x" repository: "a/y" limit: 300}`)
		}
		w.wantDelivered("r", "v repository.rename")
		w.do(`resend_notices {name: "a/r"}`)
		w.wantDelivered("r", "v(again) v(now)")
		w.wantDigest("v", "B")
	})
}
