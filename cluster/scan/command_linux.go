package scan

import "syscall"

// processGroupAttr starts the program in a new process group, and has the kernel kill the program if the node dies.
func processGroupAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
