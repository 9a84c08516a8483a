package fs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	objectsDir = "_objects"
	// magic starts every object's file. The version follows on the same line, and the body on the next.
	magic = "pontoon object "
	// maxFile is the maximum size of an object's file: the version line plus 1 MiB.
	maxFile = 1<<20 + 256
	// lockWait limits the wait for another process's lock, and lockPoll is the polling interval.
	lockWait, lockPoll = 10 * time.Second, 5 * time.Millisecond
)

// Get implements blobs.Objects.
func (s *Store) Get(_ context.Context, name string) ([]byte, string, error) {
	body, version, err := s.get(name)
	if err != nil {
		return nil, "", fmt.Errorf("get %s: %w", name, err)
	}
	return body, version, nil
}

func (s *Store) get(name string) ([]byte, string, error) {
	if err := blobs.ValidateObjectName(name); err != nil {
		return nil, "", err
	}
	f, err := s.dir().Open(objectsDir + "/" + name)
	if err != nil {
		return nil, "", translateError(err)
	}
	defer func() { _ = f.Close() }() // read-only
	all, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, "", translateError(err)
	}
	line, body, ok := bytes.Cut(all, []byte("\n"))
	version, isObject := strings.CutPrefix(string(line), magic)
	if !ok || !isObject || version == "" || len(all) > maxFile {
		return nil, "", fmt.Errorf("the file has no version line, or exceeds 1 MiB: %w", blobs.ErrCorrupt)
	}
	return body, version, nil
}

// PutIfAbsent implements blobs.Objects. It uses link(2), which never overwrites, so only one concurrent caller succeeds.
func (s *Store) PutIfAbsent(_ context.Context, name string, body []byte) (string, error) {
	version, err := s.put(name, body, func(temporary, target string) error {
		err := s.dir().Link(temporary, target)
		if errors.Is(err, iofs.ErrExist) {
			return blobs.ErrExists
		}
		_ = s.dir().Remove(temporary) // a leftover temporary file is harmless
		return err
	})
	if err != nil {
		return "", fmt.Errorf("put %s: %w", name, err)
	}
	return version, nil
}

// PutIfMatch implements blobs.Objects. It compares and renames under a file lock, which the kernel releases if its holder
// dies.
func (s *Store) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	unlock, err := s.lock(ctx, name)
	if err != nil {
		return "", fmt.Errorf("put %s: %w", name, err)
	}
	defer unlock()
	_, current, err := s.get(name)
	if err == nil && current != version {
		err = blobs.ErrChanged
	}
	if err == nil {
		version, err = s.put(name, body, s.dir().Rename)
	}
	if err != nil {
		return "", fmt.Errorf("put %s: %w", name, err)
	}
	return version, nil
}

// put writes and syncs a temporary file, calls publish to give it its final name, and syncs the directories.
func (s *Store) put(name string, body []byte, publish func(temporary, target string) error) (string, error) {
	if err := blobs.ValidateObject(name, body); err != nil {
		return "", err
	}
	target := objectsDir + "/" + name
	if err := s.dir().MkdirAll(path.Dir(target), s.perm); err != nil {
		return "", translateError(err)
	}
	version := rand.Text()
	temporary := path.Dir(target) + "/." + version
	f, err := s.dir().OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.perm&0o666)
	if err != nil {
		return "", translateError(err)
	}
	_, err = f.Write(append([]byte(magic+version+"\n"), body...))
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = publish(temporary, target)
	}
	if err != nil {
		_ = s.dir().Remove(temporary) // the first error takes precedence
		return "", translateError(err)
	}
	for folder := path.Dir(target); folder != "."; folder = path.Dir(folder) {
		if err := s.syncFolder(folder); err != nil {
			return "", translateError(err)
		}
	}
	return version, translateError(s.syncFolder("."))
}

// lock acquires the lock for an object's name, which excludes other processes and nodes.
func (s *Store) lock(ctx context.Context, name string) (unlock func(), err error) {
	if err := blobs.ValidateObjectName(name); err != nil {
		return nil, err
	}
	folder := objectsDir + "/" + path.Dir(name)
	f, err := s.dir().OpenFile(folder+"/."+path.Base(name)+".lock", os.O_CREATE|os.O_RDWR, s.perm&0o666)
	if err != nil {
		return nil, translateError(err)
	}
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	tick := time.NewTicker(lockPoll)
	defer tick.Stop()
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = f.Close() }, nil // closing releases the lock
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			_ = f.Close() // the lock error takes precedence
			return nil, fmt.Errorf("lock: %w: %w", blobs.ErrUnsupported, err)
		}
		select {
		case <-ctx.Done():
			_ = f.Close() // nothing was written
			return nil, fmt.Errorf("lock: %w: %w", blobs.ErrUnavailable, context.Cause(ctx))
		case <-tick.C:
		}
	}
}
