package chaos

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
)

// auditLine is a line of a trail. The files are read here as anybody would, with gzip and JSON.
type auditLine struct {
	check.Change
	Seq uint64
}

// auditLines leaves out a last line that is being written.
func auditLines(content []byte) (lines []auditLine, err error) {
	for text := range bytes.Lines(content[:bytes.LastIndexByte(content, '\n')+1]) {
		var line auditLine
		if err := json.Unmarshal(text, &line); err != nil {
			return nil, fmt.Errorf("%w: %.300q", err, text)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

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

// streamIn reads a stream in a folder, also of a node that runs.
func streamIn(dir, stream string) (lines []auditLine, err error) {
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
		some, err := auditLines(content)
		if err = errors.Join(unpackErr, err); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if lines = append(lines, some...); bytes.HasPrefix(content, open) { // it was sealed since it was read
			open = nil
		}
	}
	rest, err := auditLines(open)
	return append(lines, rest...), err
}

func changesOf(lines []auditLine) (changes []check.Change) {
	for _, line := range lines {
		changes = append(changes, line.Change)
	}
	return changes
}

// auditCopies are the folders of the S3 server that have copies of trails, by the id of the node.
func (b *bucket) auditCopies() map[string]string {
	copies := map[string]string{}
	dirs, _ := filepath.Glob(filepath.Join(b.root, b.name, auditPrefix, "*", "*")) // the pattern is well formed
	for _, dir := range dirs {
		copies[filepath.Base(dir)] = dir
	}
	return copies
}

// trail waits until a node has written a certain change. If it does not, the trail is answered with the error, as far as it goes.
func (d *deployment) trail(n *node, b *bucket, last func(auditLine) bool) (check.Trail, error) {
	var lines []auditLine
	var err error
	for deadline := time.Now().Add(settling); ; time.Sleep(200 * time.Millisecond) {
		late, had := time.Now().After(deadline), len(lines)
		if lines, err = d.changes(n, b); err == nil && !slices.ContainsFunc(lines, last) {
			err = fmt.Errorf("the last change is not among the %d in the trail of %s", len(lines), n.name)
		}
		if err == nil || late && len(lines) < had+catchingUp {
			return check.Trail{Node: n.name, Changes: changesOf(lines)}, err
		}
	}
}

// catchingUp is how many lines a new node writes between two looks at least, while it has those of a long run before it.
const catchingUp = 1000

// changes are those on a node's disk, after those that it has left to the backups for lack of space.
func (d *deployment) changes(n *node, b *bucket) ([]auditLine, error) {
	s, err := n.state()
	if err != nil {
		return nil, err
	}
	own, err := streamIn(filepath.Join(d.data, n.name, "audit", s.Node), "changes")
	if err != nil || len(own) == 0 || own[0].Seq == 1 {
		return own, err
	}
	copied, err := streamIn(b.auditCopies()[s.Node], "changes")
	return append(slices.DeleteFunc(copied, func(l auditLine) bool { return l.Seq >= own[0].Seq }), own...), err
}

// addTrails adds those of all members, and the copies of all nodes that are gone.
func (d *deployment) addTrails(to *check.Audit, b *bucket, last func(auditLine) bool) error {
	members, failed := d.ids()
	for _, n := range d.nodes {
		trail, err := d.trail(n, b, last)
		to.Add(trail)
		failed = errors.Join(failed, err)
	}
	for id, dir := range b.auditCopies() {
		if members[id] == "" {
			lines, err := streamIn(dir, "changes")
			to.Add(check.Trail{Node: "former " + id, Changes: changesOf(lines), Gone: true})
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// audit runs pontoon audit, which has an answer also when it fails, and reads for minutes after a long run.
func (n *node) audit(args ...string) (out []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	out, err = exec.CommandContext(ctx, pontoon(n.t), append([]string{"audit", "--config", n.config}, args...)...).Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("pontoon audit %v on %s: %w: %s", args, n.name, err, exit.Stderr)
	}
	return out, err
}

// verifyAudit answers the faults that the node finds. It asks again while the answer is only incomplete.
func (n *node) verifyAudit() error {
	out, err := n.audit("verify")
	for tries := 0; incompleteAudit(err) && tries < 3; tries++ {
		time.Sleep(time.Second)
		out, err = n.audit("verify")
	}
	if err == nil {
		return nil
	}
	faults := slices.DeleteFunc(slices.Collect(bytes.Lines(out)), func(line []byte) bool { return bytes.HasPrefix(line, []byte("loss: ")) })
	return fmt.Errorf("%w%.4000s", err, bytes.Join(faults, nil))
}

func incompleteAudit(err error) bool {
	exit := new(exec.ExitError)
	return errors.As(err, &exit) && exit.ExitCode() == 5
}
