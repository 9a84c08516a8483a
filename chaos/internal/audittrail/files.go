package audittrail

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Line is one line of an audit log. This package reads the files with plain gzip and JSON, as any user could.
type Line struct {
	check.Change
	Seq uint64
}

// ParseLines decodes the lines of an audit file. It ignores an incomplete last line.
func ParseLines(content []byte) (lines []Line, err error) {
	for text := range bytes.Lines(content[:bytes.LastIndexByte(content, '\n')+1]) {
		var line Line
		if err := json.Unmarshal(text, &line); err != nil {
			return nil, fmt.Errorf("%w: %.300q", err, text)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// gunzip returns the decompressed content of a gzip file.
func gunzip(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// ReadStream reads the sealed files and the open file of a stream. The node may be running.
func ReadStream(dir, stream string) (lines []Line, err error) {
	open, err := os.ReadFile(filepath.Join(dir, stream+".jsonl"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sealed, err := filepath.Glob(filepath.Join(dir, stream+"-*.jsonl.gz"))
	if err != nil {
		return nil, err
	}
	for _, file := range sealed {
		content, unpackErr := gunzip(file)
		some, err := ParseLines(content)
		if err = errors.Join(unpackErr, err); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if lines = append(lines, some...); bytes.HasPrefix(content, open) { // the open file was sealed after it was read
			open = nil
		}
	}
	rest, err := ParseLines(open)
	return append(lines, rest...), err
}

// ChangesOf returns the changes that the lines record.
func ChangesOf(lines []Line) (changes []check.Change) {
	for _, line := range lines {
		changes = append(changes, line.Change)
	}
	return changes
}

// BackupDirs returns, by node ID, the directories of the S3 server that hold copies of audit logs.
func BackupDirs(b *harness.Bucket) map[string]string {
	copies := map[string]string{}
	dirs, _ := filepath.Glob(filepath.Join(b.Root, b.Name, harness.AuditPrefix, "*", "*")) // the pattern is well formed
	for _, dir := range dirs {
		copies[filepath.Base(dir)] = dir
	}
	return copies
}

// WaitForTrail waits until a node has logged a line for which last returns true, and returns its trail. On a timeout it
// returns the trail so far and an error.
func WaitForTrail(d *harness.Cluster, n *harness.Node, b *harness.Bucket, last func(Line) bool) (check.Trail, error) {
	var lines []Line
	var err error
	for deadline := time.Now().Add(harness.SettleTimeout); ; time.Sleep(200 * time.Millisecond) {
		late, had := time.Now().After(deadline), len(lines)
		if lines, err = ReadChanges(d, n, b); err == nil && !slices.ContainsFunc(lines, last) {
			err = fmt.Errorf("the last change is not among the %d in the trail of %s", len(lines), n.Name)
		}
		if err == nil || late && len(lines) < had+minCatchUpLines {
			return check.Trail{Node: n.Name, Changes: ChangesOf(lines)}, err
		}
	}
}

// minCatchUpLines is the progress between two polls that extends the timeout, for a new node that is catching up with a
// long run.
const minCatchUpLines = 1000

// ReadChanges returns a node's changes: first those that it has evicted to the backup location for lack of space, then
// those on its disk.
func ReadChanges(d *harness.Cluster, n *harness.Node, b *harness.Bucket) ([]Line, error) {
	s, err := n.State()
	if err != nil {
		return nil, err
	}
	own, err := ReadStream(filepath.Join(d.DataDir, n.Name, "audit", s.Node), "changes")
	if err != nil || len(own) == 0 || own[0].Seq == 1 {
		return own, err
	}
	copied, err := ReadStream(BackupDirs(b)[s.Node], "changes")
	return append(slices.DeleteFunc(copied, func(l Line) bool { return l.Seq >= own[0].Seq }), own...), err
}

// AddTrails adds to the audit the trails of all members and the backup copies of all former members.
func AddTrails(d *harness.Cluster, to *check.Audit, b *harness.Bucket, last func(Line) bool) error {
	members, failed := d.NamesByID()
	for _, n := range d.Nodes {
		trail, err := WaitForTrail(d, n, b, last)
		to.Add(trail)
		failed = errors.Join(failed, err)
	}
	for id, dir := range BackupDirs(b) {
		if members[id] == "" {
			lines, err := ReadStream(dir, "changes")
			to.Add(check.Trail{Node: "former " + id, Changes: ChangesOf(lines), Gone: true})
			failed = errors.Join(failed, err)
		}
	}
	return failed
}
