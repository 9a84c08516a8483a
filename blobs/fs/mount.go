package fs

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// mountTimeout is how long a file system may take to respond before it counts as hanging. It allows for an automounter.
const mountTimeout = 10 * time.Second

// hangingPaths has the error for each path whose check has timed out and is still blocked.
var hangingPaths sync.Map

// CheckResponds returns blobs.ErrUnavailable if the file system of path does not respond within 10 seconds, such as an NFS mount whose
// server is down. Later calls then fail at once, until it responds. A missing or inaccessible path is no error.
func CheckResponds(path string) error {
	// Unlike stat, statfs does not use the client's attribute cache.
	return checkResponds(path, func() { _ = syscall.Statfs(path, new(syscall.Statfs_t)) })
}

func checkResponds(path string, request func()) error {
	if err, hangs := hangingPaths.Load(path); hangs {
		return err.(error)
	}
	responded, decided := make(chan struct{}), make(chan struct{})
	defer close(decided)
	go func() { // It may outlive the call, because a system call cannot be interrupted.
		request()
		close(responded)
		<-decided
		hangingPaths.Delete(path)
	}()
	select {
	case <-responded:
		return nil
	case <-time.After(mountTimeout):
	}
	err := fmt.Errorf("%w: %s has not responded for %v: check its mount", blobs.ErrUnavailable, path, mountTimeout)
	hangingPaths.Store(path, err)
	return err
}
