//go:build !linux

package doctor

// asOwnerOf just calls fn, because only Linux can change the file system user of a single thread.
func asOwnerOf(_ string, fn func() findings) findings { return fn() }
