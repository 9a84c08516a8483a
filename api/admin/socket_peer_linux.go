package admin

import "syscall"

// socketPeerUID returns the user ID of the peer of a Unix socket (SO_PEERCRED, unix(7)).
func socketPeerUID(fd int) (int, error) {
	cred, err := syscall.GetsockoptUcred(fd, syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}
