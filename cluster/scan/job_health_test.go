package scan

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestABrokenScannerIsAProblemButABadImageIsNot(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.stop()
		job := healthtest.Start(w.t, w.scans.Lead)
		defer job.Stop()
		w.set(func() { w.scanTime = 5 * time.Minute })
		w.image("a", "large")
		job.After(4*time.Minute, "")

		w.set(func() { w.scanTime, w.fails = 0, errors.New("exit status 1") })
		w.image("a", "bad")
		job.After(time.Hour, "")
		w.image("a", "second")
		w.image("a", "third")
		job.After(10*time.Second, "scanner s: images whose last scan failed: 3")
		w.set(func() { w.fails = nil })
		job.After(time.Minute, "")

		w.set(func() { w.down = errors.New("connection refused") })
		job.After(70*time.Second, "scanner s is unavailable")
		w.set(func() { w.down, w.warning = nil, "the update failed" })
		job.After(70*time.Second, "scanner s: the update failed")
		w.set(func() { w.warning, w.database = "", time.Now().Add(-2*day) })
		job.After(70*time.Second, "was last updated")
		w.set(func() { w.database = time.Now() })
		job.After(70*time.Second, "")
	})
}

func TestANewLeaderDistinguishesOldBadImagesFromABrokenScanner(t *testing.T) {
	withHarness(t, func(w *harness) {
		errBad := errors.New("exit status 1")
		expectOnNewLeader := func(problem string) {
			w.stop()
			job := healthtest.Start(w.t, w.scans.Lead)
			defer job.Stop()
			job.After(2*time.Minute, problem)
		}
		w.image("a", "earlier")
		w.wait(5 * time.Second)
		w.set(func() { w.fails = errBad })
		for _, name := range []string{"first", "second", "third"} {
			w.image("a", name)
		}
		w.wait(5 * time.Second)
		expectOnNewLeader("images whose last scan failed: 3")

		w.start()
		w.set(func() { w.fails = nil })
		w.image("b", "later")
		w.wait(5 * time.Second)
		w.set(func() { w.fails = errBad })
		expectOnNewLeader("")
	})
}

func TestAFailedWriteOfAPackageListIsAProblem(t *testing.T) {
	withHarness(t, func(w *harness) {
		storeErr := errors.New("not mounted")
		w.cfg.Store, w.cfg.StoreName = mem.New(0), "s"
		w.cfg.Admit = func(context.Context) (err error) {
			w.set(func() { err = storeErr })
			return err
		}
		w.rescanWith("list")
		w.stop()
		job := healthtest.Start(w.t, w.scans.Lead)
		defer job.Stop()
		w.image("a", "first")
		job.After(2*time.Minute, "not mounted")
		w.set(func() { storeErr = nil })
		w.image("a", "second")
		job.After(time.Minute, "")
	})
}
