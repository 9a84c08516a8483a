package kv

import (
	"math/rand/v2"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Memory is an in-memory file system that can simulate a power failure, a hung disk and a full disk.
type Memory struct {
	*vfs.MemFS

	mu sync.Mutex // guards the fields below
	// resumed is closed when a simulated hang ends. It is nil if there is no hang.
	resumed chan struct{}
	full    bool
}

// NewMemory returns an empty file system.
func NewMemory() *Memory { return &Memory{MemFS: vfs.NewCrashableMem()} }

// Crash returns a copy of the file system as a power failure would leave it. Synced data survives, and each unsynced
// block survives with a probability of percent. The same seed gives the same result.
func (m *Memory) Crash(percent int, seed uint64) *Memory {
	return &Memory{MemFS: m.CrashClone(vfs.CrashCloneCfg{
		UnsyncedDataPercent: percent,
		RNG:                 rand.New(rand.NewPCG(seed, seed)),
	})}
}

// Hang blocks all writes and syncs until release is called.
func (m *Memory) Hang() (release func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	resumed := make(chan struct{})
	m.resumed = resumed
	return sync.OnceFunc(func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.resumed = nil
		close(resumed)
	})
}

// Fill makes all later writes fail with ENOSPC.
func (m *Memory) Fill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.full = true
}

// wait blocks during a simulated hang and reports whether the disk is full.
func (m *Memory) wait() (full bool) {
	m.mu.Lock()
	resumed, full := m.resumed, m.full
	m.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
	return full
}

// Create implements vfs.FS.
func (m *Memory) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.MemFS.Create(name, c)
	return m.wrapFile(f, err)
}

// ReuseForWrite implements vfs.FS.
func (m *Memory) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.MemFS.ReuseForWrite(oldname, newname, c)
	return m.wrapFile(f, err)
}

func (m *Memory) wrapFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultyFile{f, m}, nil
}

// faultyFile is a file that is subject to the simulated faults of its Memory.
type faultyFile struct {
	vfs.File
	m *Memory
}

func (f *faultyFile) Write(p []byte) (int, error) {
	if f.m.wait() {
		return 0, syscall.ENOSPC
	}
	return f.File.Write(p)
}

func (f *faultyFile) Sync() error {
	f.m.wait()
	return f.File.Sync()
}

func (f *faultyFile) SyncData() error {
	f.m.wait()
	return f.File.SyncData()
}

func (f *faultyFile) SyncTo(length int64) (bool, error) {
	f.m.wait()
	return f.File.SyncTo(length)
}
