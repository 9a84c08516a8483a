package cache

import (
	"errors"
	"os"
)

// Scratch is a temporary file that counts against Config.Size. Its content has no checksums. Reads and writes time out if the
// disk hangs, and fail once the cache has had to free the space. After an error, the caller must not reuse the buffer. It is safe
// for concurrent use.
type Scratch struct {
	c     *Cache
	entry *entry
	file  *os.File
}

// OpenScratch returns a file of at most want bytes and its size, or nil if the cache has no room or its disk is failing. The file
// takes up to half of the cache if that space is unused, but evicts layers only for an eighth. The caller must close it.
func (c *Cache) OpenScratch(want int64) (_ *Scratch, size int64) {
	if _, fills := c.disk.usable(); !fills || want <= 0 || c.cfg.Size == 0 {
		return nil, 0
	}
	file, err := callDisk(&c.disk, "create", c.createUnlinked, c.disk.close)
	if err != nil {
		c.disk.suspend(err)
		return nil, 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	unused := c.limit - c.used
	overhead := layout{size: unused}.diskUsage() - unused
	size = min(want, c.limit/2, max(unused-overhead, c.limit/8))
	e := &entry{layout: newLayout("scratch", size), readers: 1, stop: func() { c.disk.close(file) }}
	e.digest, e.reserved = e.name, e.length() // the name is unique, and is not the digest of any layer
	victims, fits := c.findVictims(e.layout)
	if !fits || size == 0 {
		c.disk.close(file)
		return nil, 0
	}
	for _, victim := range victims {
		c.drop(victim, &c.stats.Evicted)
	}
	c.add(e)
	return &Scratch{c, e, file}, size
}

// createUnlinked creates a file without a name, so that a crash frees its space.
func (c *Cache) createUnlinked() (*os.File, error) {
	file, err := os.CreateTemp(c.cfg.Dir, "scratch")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// ReadAt implements io.ReaderAt.
func (s *Scratch) ReadAt(p []byte, offset int64) (int, error) {
	return callDisk(&s.c.disk, "read", func() (int, error) { return s.file.ReadAt(p, offset) }, nil)
}

// WriteAt implements io.WriterAt. The caller must stay within the file's size.
func (s *Scratch) WriteAt(p []byte, offset int64) (int, error) {
	n, err := callDisk(&s.c.disk, "write", func() (int, error) { return s.file.WriteAt(p, offset) }, nil)
	s.c.locked(func() { s.c.recordWrite(s.entry, min(int64(n), s.entry.reserved)) })
	return n, err
}

// Close frees the file's space.
func (s *Scratch) Close() {
	s.c.locked(func() {
		if !s.entry.dropped {
			s.c.detach(s.entry)
		}
	})
}
