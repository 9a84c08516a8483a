package doctor

import (
	"os"
	"os/user"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// asOwnerOf lets root touch files as the user to whom a directory belongs. So it finds what that user may not write, is not
// refused by NFS with root_squash, and makes no file of root's, even if it is killed meanwhile.
func asOwnerOf(dir string, look func() findings) findings {
	var owner unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(dir, &owner) != nil || owner.Uid == 0 {
		return look()
	}
	groups, done := groupsOf(owner.Uid), make(chan findings)
	go func() {
		runtime.LockOSThread() // these calls change one thread, which ends with the goroutine
		// A root that a container denies them stays root.
		_, _, _ = unix.Setgroups(groups), unix.Setfsgid(int(owner.Gid)), unix.Setfsuid(int(owner.Uid))
		done <- look()
	}()
	return <-done
}

// groupsOf answers none for a user that only a container knows.
func groupsOf(uid uint32) (groups []int) {
	u, err := user.LookupId(strconv.FormatUint(uint64(uid), 10))
	if err != nil {
		return nil
	}
	ids, _ := u.GroupIds()
	for _, id := range ids {
		if n, err := strconv.Atoi(id); err == nil {
			groups = append(groups, n)
		}
	}
	return groups
}
