package demo

import "syscall"

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only the demo. The kernel kills the child
// when the demo exits (PR_SET_PDEATHSIG).
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
