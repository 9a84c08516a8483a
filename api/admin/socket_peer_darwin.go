package admin

import "golang.org/x/sys/unix"

// socketPeerUID returns the user ID of the peer of a Unix socket (LOCAL_PEERCRED, unix(4)).
func socketPeerUID(fd int) (int, error) {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}
