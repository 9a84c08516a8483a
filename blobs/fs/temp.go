package fs

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// archiveTempDir holds the temporary files of Archive.Put and Store.PutKey. No key or archive name starts with an underscore.
	archiveTempDir = "_archive"
	// staleTempAge is the age at which a temporary file is assumed to belong to a dead process.
	staleTempAge = time.Hour
)

// createTemp removes the stale files in archiveTempDir, which may have filled the volume, and creates the file temp there.
func (s *Store) createTemp(temp string) (*os.File, error) {
	if err := s.mkdir(archiveTempDir); err != nil {
		return nil, err
	}
	s.removeStaleTemps()
	return s.dir().OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.perm&0o666)
}

// removeStaleTemps removes the temporary files of processes that died during a write. After an error, the next write tries again.
func (s *Store) removeStaleTemps() {
	names, err := s.readNames(archiveTempDir + "/")
	if err != nil || len(names) == 0 {
		return
	}
	now, err := s.fileSystemTime()
	if err != nil {
		return
	}
	for _, name := range names {
		temp := archiveTempDir + "/" + name
		if info, err := s.dir().Lstat(temp); err == nil && now.Sub(info.ModTime()) > staleTempAge {
			_ = s.dir().Remove(temp)
		}
	}
}

// fileSystemTime returns the time by the clock that dates the files. By the clock of a node that is ahead of the file server,
// the files of running writes would be stale.
func (s *Store) fileSystemTime() (time.Time, error) {
	dir, err := s.dir().Open(archiveTempDir)
	if err != nil {
		return time.Time{}, err
	}
	defer dir.Close()
	// Without times, the file server sets its own. After an error, the directory has an earlier time, which is safe to use.
	_ = unix.Futimes(int(dir.Fd()), nil)
	info, err := dir.Stat()
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}
