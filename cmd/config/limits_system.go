package config

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"syscall"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Given holds the resource limits of this process. A zero field means that no limit is known.
type Given struct {
	// files is the maximum number of open file descriptors.
	files int64
	// memory is the memory limit, in bytes.
	memory int64
	// fileSize is the maximum size of a written file, in bytes.
	fileSize int64
}

// ReadGiven determines the resource limits from getrlimit(2), the process's cgroup and its ancestors, and the machine's
// memory. The Go runtime has already raised the soft limit of file descriptors to the hard limit.
func ReadGiven(log *slog.Logger) Given {
	g := Given{files: limitOf(syscall.RLIMIT_NOFILE), fileSize: limitOf(syscall.RLIMIT_FSIZE)}
	least := func(bytes int64) {
		if bytes > 0 && (g.memory == 0 || bytes < g.memory) {
			g.memory = bytes
		}
	}
	least(limitOf(syscall.RLIMIT_DATA))
	for _, provider := range []memlimit.Provider{memlimit.FromSystem, memlimit.FromCgroup} {
		bytes, err := provider()
		switch {
		case err == nil:
			least(int64(min(bytes, math.MaxInt64)))
		case !errors.Is(err, memlimit.ErrNoLimit) &&
			!errors.Is(err, memlimit.ErrNoCgroup) &&
			!errors.Is(err, memlimit.ErrCgroupsNotSupported):
			log.Warn("cannot read the memory limit of this process: if it has one, set GOMEMLIMIT", "error", err)
		}
	}
	return g
}

// String describes the limits for a message.
func (g Given) String() string {
	files, memory := "any number of", "any amount"
	if g.files > 0 {
		files = fmt.Sprint(g.files)
	}
	if g.memory > 0 {
		memory = mebibytes(g.memory)
	}
	return files + " open files and " + memory + " of memory"
}

// TooLittle returns the error with which a new node would fail to start under these limits, or nil.
func (g Given) TooLittle(c *Config) error { return checkMinimums(g, c) }

// limitOf returns the soft limit of a resource, or 0 if it is unlimited.
func limitOf(resource int) int64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(resource, &l); err != nil || uint64(l.Cur) > math.MaxInt64 { //nolint:unconvert // signed on some systems
		return 0
	}
	return int64(l.Cur) //nolint:unconvert // the types differ between systems
}
