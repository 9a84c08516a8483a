package backup

import (
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
)

// Errors from reading a backup. Those that concern one file are wrapped in a FileError.
var (
	// ErrMissing means that a file to which the manifest or the log refers does not exist.
	ErrMissing = errors.New("is missing")
	// ErrTruncated means that the file is incomplete.
	ErrTruncated = errors.New("is truncated")
	// ErrAltered means that the file differs from what was written.
	ErrAltered = errors.New("was modified or corrupted after it was written")
	// ErrNewerFormat means that a newer release wrote the file.
	ErrNewerFormat = errors.New("has a format that this release cannot read: use the release that wrote it, or a newer one")
	// ErrOtherCluster means that the file belongs to a different cluster or incarnation than its name says.
	ErrOtherCluster = errors.New("belongs to another cluster")
	// ErrGap means that some log entries are not in any segment.
	ErrGap = errors.New("the log has a gap")
	// ErrNoSnapshot means that no complete snapshot in the archive matches the request.
	ErrNoSnapshot = errors.New("no such backup")
	// ErrUnreached means that the archive ends before the requested index or time, or that the time is ambiguous.
	ErrUnreached = errors.New("cannot be reached")
)

// FileError describes a problem with one file of a backup.
type FileError struct {
	// File is the file's name in the archive or in the tar file.
	File string
	Err  error
}

func (e *FileError) Error() string { return e.File + " " + e.Err.Error() }

func (e *FileError) Unwrap() error { return e.Err }

// readError describes a failed read of a file. Encrypted data that is damaged becomes a FileError (BACKUP-3).
func readError(file string, err error) error {
	switch {
	case errors.Is(err, crypt.ErrNoKey):
		return err // It names the file.
	case errors.Is(err, crypt.ErrDamaged):
		return fileError(file, ErrAltered, "%v", crypt.ErrDamaged)
	}
	return fmt.Errorf("read %s: %w", file, err)
}

func fileError(file string, kind error, format string, args ...any) error {
	return &FileError{File: file, Err: fmt.Errorf("%w: "+format, append([]any{kind}, args...)...)}
}
