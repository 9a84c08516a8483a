package proctree

import (
	"os/exec"

	"golang.org/x/sys/unix"
)

// attach returns false, because on macOS all orphans become children of launchd.
func attach(*exec.Cmd) (adoptsOrphans bool) { return false }

// childrenByParent lists the processes by their parent's PID. It returns nil if the system denies that.
func childrenByParent() map[int][]processID {
	all, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	if err != nil {
		return nil
	}
	children := map[int][]processID{}
	for _, p := range all {
		parent := int(p.Eproc.Ppid)
		children[parent] = append(children[parent], processID{int(p.Proc.P_pid), p.Proc.P_starttime.Nano()})
	}
	return children
}
