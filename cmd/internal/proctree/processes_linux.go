package proctree

import (
	"bytes"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// attach makes cmd end with this process, and reports whether its orphaned descendants become children of this process.
func attach(cmd *exec.Cmd) (adoptsOrphans bool) {
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil
}

// childrenByParent lists the processes by their parent's PID. It returns nil unless /proc belongs to this PID namespace.
func childrenByParent() map[int][]processID {
	self, err := os.Readlink("/proc/self")
	if err != nil || self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc") // the next scan completes a partial list
	children := map[int][]processID{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// See proc_pid_stat(5). The fields are counted after the name, which can contain spaces and parentheses.
		const parentField, startField = 1, 19
		stat, err := os.ReadFile("/proc/" + entry.Name() + "/stat")
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if err != nil || len(fields) <= startField {
			continue // the process has exited
		}
		parent, _ := strconv.Atoi(fields[parentField])
		start, _ := strconv.ParseInt(fields[startField], 10, 64)
		children[parent] = append(children[parent], processID{pid, start})
	}
	return children
}
