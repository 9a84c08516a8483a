package fs

import (
	"os"
	"time"
)

const (
	// archiveTempDir holds the temporary files of Archive.Put and Store.PutKey. No key or archive name starts with an underscore.
	archiveTempDir = "_archive"
	// staleTempAge is the age at which a temporary file is assumed to belong to a dead process.
	staleTempAge = time.Hour
)

// createTemp creates the file temp, which is in archiveTempDir, and removes the stale files there.
func (s *Store) createTemp(temp string) (*os.File, error) {
	if err := s.mkdir(archiveTempDir); err != nil {
		return nil, err
	}
	f, err := s.dir().OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.perm&0o666)
	if err != nil {
		s.removeTempsBefore(time.Now().Add(-staleTempAge)) // A stale file may have filled the volume.
		return nil, err
	}
	// The new file shows the file system's time. By the clock of a node that is ahead, the files of running writes would be stale.
	if info, err := f.Stat(); err == nil {
		s.removeTempsBefore(info.ModTime().Add(-staleTempAge))
	}
	return f, nil
}

// removeTempsBefore removes the temporary files that were last written before limit. After an error, the next write tries again.
func (s *Store) removeTempsBefore(limit time.Time) {
	names, err := s.readNames(archiveTempDir + "/")
	if err != nil {
		return
	}
	for _, name := range names {
		temp := archiveTempDir + "/" + name
		if info, err := s.dir().Lstat(temp); err == nil && info.ModTime().Before(limit) {
			_ = s.dir().Remove(temp)
		}
	}
}
