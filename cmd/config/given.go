package config

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"syscall"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Given is what the system lets this process have. Zero: no bound is known.
type Given struct {
	// files is how many file descriptors may be open at once.
	files int64
	// memory is what all of the process may take, in bytes.
	memory int64
	// fileSize is the size of the largest file that may be written, in bytes.
	fileSize int64
}

// ReadGiven asks the system: the limits of the process (getrlimit(2)), those of its control group and the groups around it, and
// the memory of the machine. Go has raised the soft limit of descriptors to the hard one before.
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
		case !errors.Is(err, memlimit.ErrNoLimit) && !errors.Is(err, memlimit.ErrNoCgroup) && !errors.Is(err, memlimit.ErrCgroupsNotSupported):
			log.Warn("cannot read the memory limit of this process: if it has one, set GOMEMLIMIT", "error", err)
		}
	}
	return g
}

// String says it to a person.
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

// TooLittle answers what a new node with this configuration would refuse to start with; nil: there is enough.
func (g Given) TooLittle(c *Config) error { return tooLittle(g, c) }

// limitOf is the soft limit of a resource; 0 without one.
func limitOf(resource int) int64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(resource, &l); err != nil || uint64(l.Cur) > math.MaxInt64 { //nolint:unconvert // signed on some systems
		return 0
	}
	return int64(l.Cur) //nolint:unconvert // the types differ between systems
}
