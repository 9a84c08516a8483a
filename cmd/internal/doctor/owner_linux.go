package doctor

import (
	"os"
	"os/user"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// asOwnerOf runs fn with the file permissions of the owner of dir, if the process runs as root. That way, fn detects what
// that user cannot write, works on NFS with root_squash, and leaves no files owned by root even if it is killed.
func asOwnerOf(dir string, fn func() findings) findings {
	var owner unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(dir, &owner) != nil || owner.Uid == 0 {
		return fn()
	}
	groups, done := groupsOf(owner.Uid), make(chan findings)
	go func() {
		runtime.LockOSThread() // the calls below affect only this thread, which exits with the goroutine
		// If a container denies these calls, fn runs as root.
		_, _, _ = unix.Setgroups(groups), unix.Setfsgid(int(owner.Gid)), unix.Setfsuid(int(owner.Uid))
		done <- fn()
	}()
	return <-done
}

// groupsOf returns the groups of a user, or none if the user is unknown, for example because it exists only in a
// container.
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
