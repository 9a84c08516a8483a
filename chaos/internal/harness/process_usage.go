package harness

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// PeakMemory returns the peak resident set size in bytes since the last call of ResetPeakMemory.
func (p *Process) PeakMemory() int64 {
	peak, err := MemoryStat(p, "VmHWM:")
	if err != nil {
		p.t.Fatal(err)
	}
	return peak
}

// ResetPeakMemory resets the kernel's record of the peak resident set size.
func (p *Process) ResetPeakMemory() {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Cmd.Process.Pid), []byte("5"), 0); err != nil {
		p.t.Logf("%s: peak memory counts from the start of the process: %v", p.Name, err)
	}
}

// MemoryStat returns a field of /proc/PID/status, such as "RssAnon:", in bytes.
func MemoryStat(p *Process, name string) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(status)) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == name {
			kib, err := strconv.ParseInt(fields[1], 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("%s: no %s in its status", p.Name, name)
}

// userHz is the number of clock ticks per second in /proc/PID/stat.
const userHz = 100

// Usage returns the CPU time of the process and the number of bytes that it has written to disk.
func (p *Process) Usage() (ran time.Duration, written int64, err error) {
	return Usage(p.Cmd.Process.Pid)
}

// Usage is like Process.Usage, for a process ID.
func Usage(pid int) (ran time.Duration, written int64, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	var user, system int64
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		return 0, 0, fmt.Errorf("read its time: %w", err)
	}
	io, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, 0, err
	}
	_, rest, _ := strings.Cut(string(io), "\nwrite_bytes:")
	if _, err := fmt.Sscan(rest, &written); err != nil {
		return 0, 0, fmt.Errorf("read what it wrote: %w", err)
	}
	return time.Duration(user+system) * time.Second / userHz, written, nil
}

// CPUTime returns the CPU time of the node's current process.
func (n *Node) CPUTime() time.Duration {
	n.T.Helper()
	ran, _, err := n.Proc.Usage()
	Must(n.T, err)
	return ran
}
