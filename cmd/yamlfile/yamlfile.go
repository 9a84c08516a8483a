// Package yamlfile reads and writes files of rules, as editors and shells save them.
//
// It promises that each fault has its line, that a value is taken as it was written, and that a file which it wrote is refused
// once it is cut. It does not know what any key means.
package yamlfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"

	"go.yaml.in/yaml/v3"
	utf16 "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// Bounds of a file: its bytes, the keys and values that it comes to with its aliases followed, and the faults that are told.
const (
	MaxBytes     = 8 << 20
	valueBound   = 1 << 20
	problemBound = 20
)

// Kind names a sort of file in the comments at its beginning and end. YAML has no end of its own, so a file that is cut between
// two lines looks whole. One that has the first comment must have the second.
type Kind string

func (k Kind) begin() string { return "# begin of " + string(k) }
func (k Kind) end() string   { return "# end of " + string(k) }

// UTF8 drops a byte order mark, and converts the UTF-16 that Windows writes.
func UTF8(in io.Reader) io.Reader { return transform.NewReader(in, utf16.BOMOverride(transform.Nop)) }

// Read answers a file of at most so many bytes, or for the path - what in has. The error is a *config.Error.
func Read(path string, in io.Reader, most int64) ([]byte, error) {
	unreadable := func(err error) error { return &config.Error{Problems: []config.Problem{{Text: err.Error()}}} }
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, unreadable(err)
		}
		defer f.Close()
		in = f
	}
	body, err := io.ReadAll(io.LimitReader(in, most+1))
	if int64(len(body)) > most {
		err = fmt.Errorf("%s: is longer than %d MiB", path, most>>20)
	}
	if err != nil {
		return nil, unreadable(err)
	}
	return body, nil
}

// Reader collects the faults of one file while its caller walks it.
type Reader struct {
	// Root is nil unless the file is whole and within its bounds. Body is its text in UTF-8.
	Root *yaml.Node
	Body []byte
	// OpenLine is the number of the last line if that has no end, as in a file that was cut; else 0.
	OpenLine int

	path     string
	problems []config.Problem
}

// Parse begins to read the file that messages call path. want says what it should have.
func (k Kind) Parse(path string, body []byte, want string) *Reader {
	r := &Reader{path: path}
	r.Root = r.document(k, body, want)
	return r
}

// Err is a *config.Error with the faults so far, or nil.
func (r *Reader) Err() error {
	if len(r.problems) == 0 {
		return nil
	}
	return &config.Error{Problems: r.problems}
}

// Fail notes a fault; for line 0, one of the whole file.
func (r *Reader) Fail(line int, key, format string, args ...any) {
	if len(r.problems) < problemBound {
		r.problems = append(r.problems, config.ProblemAt(r.path, line, key, fmt.Sprintf(format, args...)))
	}
}

// document answers the root of a file that is whole and within its bounds, else nil.
func (r *Reader) document(k Kind, body []byte, want string) *yaml.Node {
	if len(body) > MaxBytes {
		r.Fail(0, "", "is longer than %d MiB", MaxBytes>>20)
		return nil
	}
	body, err := io.ReadAll(UTF8(bytes.NewReader(body)))
	if err != nil {
		r.Fail(0, "", "%v", err)
		return nil
	}
	root, problem := config.Document(r.path, body, want)
	last := 1 + bytes.Count(body, []byte("\n"))
	switch {
	case problem != nil:
		r.problems = append(r.problems, *problem)
	case bytes.HasPrefix(body, []byte(k.begin())) && !bytes.Contains(body, []byte(k.end())):
		r.Fail(last, "", "is truncated: it begins with %q, but %q is missing", k.begin(), k.end())
	case weigh(root, map[*yaml.Node]int{}) > valueBound:
		r.Fail(0, "", "has a recursive alias, or exceeds the size limit when its aliases are expanded")
	default:
		tail := body[bytes.LastIndexAny(body, "\r\n")+1:]
		if len(tail) > 0 && string(tail) != k.end() && root.Style != yaml.FlowStyle {
			r.OpenLine = last
		}
		r.Body = body
		r.bareTags(body)
		return root
	}
	return nil
}

var bareTag = regexp.MustCompile(`!(\s)`)

// bareTags refuses `! v*`. The library drops a lone ! without a trace, so a copy is read in which each has a name; in comments
// and texts that makes no tag.
func (r *Reader) bareTags(body []byte) {
	var visit func(*yaml.Node)
	visit = func(n *yaml.Node) {
		if n.Tag == "!bare" {
			r.Fail(n.Line, "", tagged, "!")
		}
		for _, child := range n.Content {
			visit(child)
		}
	}
	if root := new(yaml.Node); bareTag.Match(body) && yaml.Unmarshal(bareTag.ReplaceAll(body, []byte("!bare$1")), root) == nil {
		visit(root)
	}
}

// weigh counts the values below a node with its aliases followed, long ones as several. Beyond valueBound it counts no further.
func weigh(n *yaml.Node, anchors map[*yaml.Node]int) int {
	n = config.Resolve(n)
	if known, ok := anchors[n]; ok {
		return known
	}
	sum := 1 + len(n.Value)/16
	if n.Anchor != "" {
		anchors[n] = valueBound + 1 // for an alias inside it
		defer func() { anchors[n] = sum }()
	}
	for _, child := range n.Content {
		sum = min(sum+weigh(child, anchors), valueBound+1)
	}
	return sum
}
