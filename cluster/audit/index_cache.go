package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// indexFolder, in a node's directory, has a file NODE@SEGMENT.index for each index: its digest, followed by the index. Releases
// without indexes ignore the folder.
const indexFolder, indexSuffix = "index", ".index"

type indexKey struct {
	node    string
	segment segmentID
}

type cachedIndex struct {
	index index
	file  string
}

// indexCache holds the indexes of this node's segments, and of the archived segments that its searches have read. Errors of its
// files are ignored: a missing index is built again, and the journals report a failing disk. It is safe for concurrent use.
type indexCache struct {
	dir string

	mu      sync.Mutex // guards the fields below
	entries map[indexKey]cachedIndex
	unsaved []cachedIndex
}

// get returns the index of a segment. A nil cache has none.
func (c *indexCache) get(node string, s journal.Segment) (_ index, found bool) {
	if c == nil {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, found := c.entries[indexKey{node, idOf(s)}]
	return entry.index, found
}

// add indexes the content of a sealed segment's file.
func (c *indexCache) add(node string, s journal.Segment, content []byte) {
	entry := cachedIndex{file: node + "@" + s.Name() + indexSuffix}
	if lines, err := journal.Unpack(content); err == nil {
		entry.index = buildIndex(s, lines)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries[indexKey{node, idOf(s)}] = entry
	if len(entry.index) > 0 { // a damaged file may be repaired before the next start
		c.unsaved = append(c.unsaved, entry)
	}
}

func (c *indexCache) save() {
	c.mu.Lock()
	unsaved := c.unsaved
	c.unsaved = nil
	c.mu.Unlock()
	for _, entry := range unsaved {
		_ = os.Mkdir(c.dir, 0o750)
		_ = os.WriteFile(filepath.Join(c.dir, entry.file), append(entry.index.digest(), entry.index...), 0o600)
	}
}

// load reads the saved indexes, and deletes the damaged ones.
func (c *indexCache) load(ctx context.Context) {
	files, _ := os.ReadDir(c.dir)
	for _, file := range files {
		node, name, _ := strings.Cut(strings.TrimSuffix(file.Name(), indexSuffix), "@")
		s, ok := journal.ParseName(name)
		if !ok || s.Open || ctx.Err() != nil {
			continue
		}
		path := filepath.Join(c.dir, file.Name())
		content, _ := os.ReadFile(path)
		if len(content) <= sha256.Size || !bytes.HasPrefix(content, index(content[sha256.Size:]).digest()) {
			_ = os.Remove(path)
			continue
		}
		c.mu.Lock()
		c.entries[indexKey{node, idOf(s)}] = cachedIndex{bytes.Clone(content[sha256.Size:]), file.Name()}
		c.mu.Unlock()
	}
}

func (c *indexCache) remove(isObsolete func(indexKey) bool) {
	var files []string
	c.mu.Lock()
	maps.DeleteFunc(c.entries, func(key indexKey, entry cachedIndex) bool {
		if !isObsolete(key) {
			return false
		}
		files = append(files, entry.file)
		return true
	})
	c.mu.Unlock()
	for _, file := range files {
		_ = os.Remove(filepath.Join(c.dir, file))
	}
}

// indexSegments indexes this node's sealed segments that have no index, newest first. It uses at most half of a core.
func (t *Trail) indexSegments(ctx context.Context) error {
	t.indexes.save()
	var missing []journal.Segment
	for _, stream := range streams {
		for _, s := range t.journals.sealed(stream) {
			if _, found := t.indexes.get(t.cfg.NodeID, s); !found {
				missing = append(missing, s)
			}
		}
	}
	slices.SortFunc(missing, func(a, b journal.Segment) int { return b.To.Compare(a.To) })
	for _, s := range missing {
		health.Progress(ctx)
		began := time.Now()
		content, _ := t.journals.read(ctx, s) // the index is then empty, so searches report the error
		t.indexes.add(t.cfg.NodeID, s, content)
		t.indexes.save()
		if !pace.Sleep(ctx, min(time.Since(began), time.Second)) {
			return ctx.Err()
		}
	}
	return nil
}

// expireIndexes deletes the indexes of the segments that are not on this node's disk, unless the archive should still have them.
func (t *Trail) expireIndexes(keep time.Duration) {
	own, cutoff := map[indexKey]bool{}, time.Now().Add(-keep).Unix()
	for _, stream := range streams {
		for _, s := range t.journals.sealed(stream) {
			own[indexKey{t.cfg.NodeID, idOf(s)}] = true
		}
	}
	t.indexes.remove(func(key indexKey) bool { return !own[key] && (t.cfg.Archive == nil || key.segment.to < cutoff) })
}
