//go:build !linux

package doctor

// asOwnerOf changes nothing here: only Linux gives a thread a user of its own for files.
func asOwnerOf(_ string, look func() findings) findings { return look() }
