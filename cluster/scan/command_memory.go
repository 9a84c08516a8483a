package scan

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// memoryInterval is how often a scanner's memory is measured. A resource limit would count address space, of which Go programs
// reserve much more than they use.
const memoryInterval = 20 * time.Millisecond

// watchMemory returns an error as soon as a process uses more than limit bytes, without mapped files. It returns nil when ctx is
// canceled, when the process has ended, and on a system without Linux's /proc.
func watchMemory(ctx context.Context, pid int, limit int64) error {
	for pace.Sleep(ctx, memoryInterval) {
		used, known := memoryOf(pid)
		if !known {
			break
		}
		if used > limit {
			return fmt.Errorf("it needs more than %d MiB of memory: raise the scanner's memory setting", limit>>20)
		}
	}
	return nil
}

func memoryOf(pid int) (bytes int64, known bool) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, false
	}
	var size, resident, mapped int64
	_, err = fmt.Sscan(string(text), &size, &resident, &mapped)
	return (resident - mapped) * int64(os.Getpagesize()), err == nil
}
