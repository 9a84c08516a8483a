package cache

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestAFailingDiskIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, nil)
		n.stop()
		job := healthtest.Start(t, n.Run)
		job.After(time.Hour, "")
		n.injectFault("", 0, func() error { return syscall.EROFS })
		n.pull(newSource(1, 1<<20))
		job.After(time.Minute, "read-only file system")
		n.diskHook.Store(nil)
		n.Tick(1<<40, 0)
		job.After(time.Minute, "")
	})
}
