package demo

import "syscall"

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only the demo. On macOS, the child keeps
// running if the demo is killed.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
