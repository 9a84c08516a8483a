// Package objectfile reads and writes the YAML files of `pontoon apply` and `pontoon export`.
//
// # Guarantees
//
//   - Load reads the output of Export as the same objects, once the secrets are supplied.
//   - Files of access rules, retention rules and policies are valid input. The packages of those files parse their entries.
//   - Each problem is reported with its file and line. A problem in one entry does not hide those in others.
//   - No problem, diff or export contains a secret that a reference supplied.
//
// # Non-guarantees
//
//   - The package does not contact a node. The node validates names, permissions and references between objects.
package objectfile

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

//go:embed schema.json
var schemaTemplate string

// Schema returns the JSON Schema of a document.
func Schema() string {
	return strings.Replace(schemaTemplate, `"WEBHOOK_OPTIONS": {}`, optionProperties(option.Webhook(&adminv1.WebhookSpec{})), 1)
}

// Stdin is the path that stands for standard input.
const Stdin = "-"

// stdinName is the name of standard input in messages.
const stdinName = "stdin"

const fileKind yamlfile.Kind = "registry configuration"

// maxTotalBytes limits the size of all files together.
const maxTotalBytes = 64 << 20

// Options configures Load.
type Options struct {
	Stdin  io.Reader
	Getenv func(name string) string
	// Project, if set, is the project of signers and policy rules whose names have none, of the top-level retention
	// schedule, and of a retention policy exported from Harbor.
	Project string
	// KeepSecrets makes each reference stand for the stored secret, without reading it.
	KeepSecrets bool
}

// Set is the content of the input files.
type Set struct {
	// Objects omits the entries that have problems.
	Objects  []*adminv1.Object
	Problems []config.Problem
	Warnings []string
	// Expired are the exemptions that have ended by the local clock. They are not in Objects, which may renew them.
	Expired []*adminv1.Object
	// ImplyRobots reports that the input has an access file without the section robots. Such a file creates the robots
	// that it names.
	ImplyRobots bool
	// Unterminated lists the files that do not end with a newline, which suggests truncation.
	Unterminated []string
	// Empty lists the input that is evidently missing: given paths that supplied no document, blank files, empty directories and
	// dangling links. A failed command whose output is redirected leaves a blank file, and a submodule that is not checked
	// out leaves an empty directory.
	Empty []string

	// places has the entry of each of Objects.
	places []place
	// invalid holds the names of the entries that have problems. incomplete is true if a problem may hide other entries.
	invalid    []string
	incomplete bool
}

// place is the definition of an object.
type place struct {
	path string
	node *yaml.Node
}

// file is one input file, and the result of parsing it.
type file struct {
	Set
	*loader
	// origin is the given path under which the file was found.
	path, origin string
	// named is true if the file was given by name, rather than found in a directory.
	named bool
	// blank is true if the file has neither a document nor a comment, or if one of its documents is {}.
	blank bool
	// folder is the base of the relative paths in the file.
	folder string
	reader *yamlfile.Reader
	docs   []*document
}

// loader holds the state that the files share.
type loader struct {
	Options
	// policies holds the policy of each project, and the registry-wide policy under "".
	policies map[string]*verdictfile.Entries
	// referenced holds the real paths of the keys, certificates and secrets that entries refer to.
	referenced map[string]bool
}

// Load reads the files and directories at paths. The input is valid if Set.Problems is empty.
func Load(paths []string, o Options) *Set {
	found, err := findFiles(paths)
	if err != nil {
		return &Set{Problems: []config.Problem{{Text: err.Error()}}, incomplete: true}
	}
	files, l, total := found.files, &loader{o, map[string]*verdictfile.Entries{}, map[string]bool{}}, 0
	for _, f := range files {
		f.loader = l
		total += f.read()
		if total > maxTotalBytes {
			return &Set{
				Problems:   []config.Problem{{Text: fmt.Sprintf("the files are longer than %d MiB together", maxTotalBytes>>20)}},
				incomplete: true,
			}
		}
	}
	// A signature rule needs to know its signers, which may be in any file.
	for _, signers := range []bool{true, false} {
		for _, f := range files {
			for _, d := range f.docs {
				d.parse(signers)
			}
		}
	}
	// A file such as trustpolicy.json looks like input, but belongs to the entry that refers to it.
	files = slices.DeleteFunc(files, func(f *file) bool { return !f.named && len(f.Objects) == 0 && l.referenced[realPath(f.path)] })
	all := merge(files)
	all.Empty = found.empty(files, l.referenced)
	if len(all.Problems) == 0 && !slices.ContainsFunc(files, func(f *file) bool { return len(f.docs) > 0 }) {
		all.Problems = []config.Problem{{Text: "the input is empty: " +
			"expected sections such as projects, in files that end in .yml, .yaml or .json"}}
	}
	return all
}

// read splits the file into documents, and returns its size.
func (f *file) read() int {
	body, err := yamlfile.Read(f.path, f.Stdin, yamlfile.MaxBytes)
	f.folder = folderOf(f.path)
	if f.path == Stdin {
		f.path = stdinName
	}
	if err != nil {
		f.failAll(err)
		return 0
	}
	var roots []*yaml.Node
	f.reader, roots = yamlfile.ParseDocuments(f.path, body, fileKind, accessfile.Kind, retentionfile.Kind, verdictfile.Kind)
	if before, _, found := bytes.Cut(f.reader.Body, []byte("PRIVATE KEY-----")); found {
		f.reader.Fail(1+bytes.Count(before, []byte("\n")), "",
			"contains a private key: a signer needs the public key, and a client_key is written as %s", referenceForms)
	}
	if f.failAll(f.reader.Err()) {
		return len(body)
	}
	f.blank = (len(roots) == 0 && !hasComment(body)) || slices.ContainsFunc(roots, isEmptyMapping)
	if f.reader.OpenLine > 0 {
		f.Unterminated = []string{f.path}
	}
	for _, root := range roots {
		if d := f.newDocument(root); d != nil {
			f.docs = append(f.docs, d)
		}
	}
	return len(body)
}

// hasComment reports whether a file without documents has a comment. Its encoding may be UTF-8 or UTF-16.
func hasComment(body []byte) bool { return bytes.ContainsRune(body, '#') }

func isEmptyMapping(n *yaml.Node) bool { return n.Kind == yaml.MappingNode && len(n.Content) == 0 }

// fail records the problems in err, and reports whether there are any.
func (f *file) fail(err error) bool {
	if problems, ok := errors.AsType[*config.Error](err); ok {
		f.Problems = append(f.Problems, problems.Problems...)
	} else if err != nil {
		f.Problems = append(f.Problems, config.ProblemAt(f.path, 0, "", err.Error()))
	}
	return err != nil
}

// failAll is like fail, for problems that may hide entries.
func (f *file) failAll(err error) bool {
	f.incomplete = f.incomplete || err != nil
	return f.fail(err)
}

func (f *file) warn(line int, key, text string) {
	f.Warnings = append(f.Warnings, config.ProblemAt(f.path, line, key, text).String())
}

// add parses one entry, and records its objects or its problems.
func (f *file) add(n *yaml.Node, parse func(*entry) []*adminv1.Object) {
	e := &entry{Reader: f.reader.Part(nil), file: f, node: n}
	objects := parse(e)
	if f.fail(e.Err()) {
		f.incomplete = f.incomplete || len(objects) == 0
		for _, o := range objects {
			f.invalid = append(f.invalid, o.GetName()[strings.LastIndex(o.GetName(), "/")+1:])
		}
		return
	}
	for _, o := range objects {
		f.Objects, f.places = append(f.Objects, o), append(f.places, place{f.path, n})
	}
}

// merge combines the files, and reports objects that are defined twice.
func merge(files []*file) *Set {
	type identity struct {
		kind metav1.ObjectKind
		name string
	}
	all, first := &Set{}, map[identity]place{}
	for _, f := range files {
		for i, o := range f.Objects {
			id, at := identity{kindOf(o), o.GetName()}, f.places[i]
			if other, ok := first[id]; ok {
				text := fmt.Sprintf("%s is defined twice: also in %s:%d", Label(id.kind, id.name), other.path, other.node.Line)
				f.Problems = append(f.Problems, config.ProblemAt(at.path, at.node.Line, "", text))
				continue
			}
			first[id], all.Objects, all.places = at, append(all.Objects, o), append(all.places, at)
		}
		// Problems of one file have the same path, so shorter locations have smaller line numbers.
		slices.SortStableFunc(f.Problems, func(a, b config.Problem) int {
			return cmp.Or(cmp.Compare(len(a.Where), len(b.Where)), cmp.Compare(a.Where, b.Where))
		})
		all.Problems, all.Warnings = append(all.Problems, f.Problems...), append(all.Warnings, f.Warnings...)
		all.Unterminated, all.invalid = append(all.Unterminated, f.Unterminated...), append(all.invalid, f.invalid...)
		all.ImplyRobots, all.incomplete = all.ImplyRobots || f.ImplyRobots, all.incomplete || f.incomplete
		all.Expired = append(all.Expired, f.Expired...)
	}
	return all
}

// Locate adds the file, line and key to the problems that a node found in a request for s.Objects. It omits problems that
// may only result from the entries that s.Objects lacks.
func (s *Set) Locate(problems []*adminv1.ObjectProblem) (out []config.Problem) {
	for _, p := range problems {
		located := config.Problem{Text: Label(p.GetObject().GetKind(), p.GetObject().GetName()) + ": " + p.GetMessage()}
		if p.GetObject().GetKind() == 0 {
			located.Text = p.GetMessage()
		}
		i := int(p.GetIndex())
		inInput := p.Index != nil && i >= 0 && i < len(s.Objects)
		isMentioned := func(name string) bool { return mayReferTo(p, s.Objects[i], name) }
		if len(s.Problems) > 0 && (s.incomplete || !inInput || slices.ContainsFunc(s.invalid, isMentioned)) {
			continue
		}
		if inInput {
			located.Text += seeAlso(s.Objects[i], p.GetRelatedFields())
			at, key := s.places[i], keyOfField(s.Objects[i], p.GetField())
			located = config.ProblemAt(at.path, cmp.Or(lineOfKey(at.node, key), at.node.Line), key, located.Text)
		}
		out = append(out, located)
	}
	return out
}

// lineOfKey returns the line of a key in the mapping n or in the mappings that it contains, or 0.
func lineOfKey(n *yaml.Node, key string) (line int) {
	for pair := range slices.Chunk(config.Entries(config.Resolve(n)), 2) {
		if pair[0].Value == key {
			return pair[0].Line
		}
		line = cmp.Or(line, lineOfKey(pair[1], key))
	}
	return line
}

// mayReferTo reports whether a problem of o may result from the absence of the named object: the name occurs in the problem's
// field, or anywhere in an invalid object if the problem has no field.
func mayReferTo(p *adminv1.ObjectProblem, o *adminv1.Object, name string) (found bool) {
	isInvalid := p.GetReason() == adminv1.ObjectProblemReason_OBJECT_PROBLEM_REASON_INVALID
	switch {
	case p.GetUnconditional():
		return false
	case p.GetField() == "" && !isInvalid: // such as a denial for a member that is a missing robot
		return strings.Contains(o.GetName(), name)
	}
	_ = protorange.Range(o.ProtoReflect(), func(path protopath.Values) error { // fails only if this function does
		text, isText := path.Index(-1).Value.Interface().(string)
		if isText && strings.Contains(text, name) && strings.Contains(path.Path.String(), "."+p.GetField()) {
			found = true
		}
		return nil
	})
	return found
}

// requestFlags has the flags of `pontoon apply` that set fields of the request.
var requestFlags = map[string]string{"take_over": "--take-over", "force": "--force"}

// seeAlso returns a suffix for a message that names the keys or flags for related fields, or "" if there are none.
func seeAlso(o *adminv1.Object, related []string) string {
	var names []string
	for _, name := range related {
		names = append(names, cmp.Or(requestFlags[name], "the key "+keyOfField(o, name)))
	}
	if len(names) == 0 {
		return ""
	}
	return " (see " + strings.Join(names, ", ") + ")"
}
