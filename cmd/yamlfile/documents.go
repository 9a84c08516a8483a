package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ParseDocuments parses a file with any number of documents. It returns a Reader for the file, whose Root is nil, and the
// roots of the documents that are not empty. The file may contain the marker comments of each of the kinds.
func ParseDocuments(path string, body []byte, kinds ...Kind) (*Reader, []*yaml.Node) {
	r := &Reader{path: path}
	body, err := io.ReadAll(UTF8(bytes.NewReader(body)))
	if err != nil {
		r.Fail(0, "", "%v", err)
		return r, nil
	}
	body = bytes.ReplaceAll(body, []byte("\n\ufeff"), []byte("\n")) // each of several concatenated files may have a byte order mark
	body = joinSurrogates(body)
	for _, k := range kinds {
		at := bytes.LastIndex(append([]byte("\n"), body...), []byte("\n"+k.begin()))
		if at >= 0 && !bytes.Contains(body[at:], []byte(k.end())) {
			r.Fail(1+bytes.Count(body, []byte("\n")), "", truncatedMessage+". If you have split the file, remove both comments",
				k.begin(), k.end())
			return r, nil
		}
	}
	roots, err := decodeAll(body)
	if err != nil {
		r.problems = append(r.problems, config.SyntaxProblem(path, body, err))
		return r, nil
	}
	if expandedSize(&yaml.Node{Content: roots}, map[*yaml.Node]int{}) > maxValues {
		r.Fail(0, "", aliasMessage)
		return r, nil
	}
	if len(roots) > 0 {
		r.accept(body, roots[len(roots)-1], kinds...)
	}
	return r, slices.DeleteFunc(roots, Null)
}

// Part returns a Reader for the document root of the same file. It collects its own problems.
func (r *Reader) Part(root *yaml.Node) *Reader {
	return &Reader{Root: root, Body: r.Body, OpenLine: r.OpenLine, path: r.path}
}

// decodeAll returns the roots of all documents.
func decodeAll(body []byte) (roots []*yaml.Node, err error) {
	for dec := yaml.NewDecoder(bytes.NewReader(body)); ; {
		var doc yaml.Node
		if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		roots = append(roots, config.Resolve(doc.Content[0]))
	}
}

// surrogatePair matches how JSON escapes a character such as an emoji. It also matches an escaped backslash, to skip it.
var surrogatePair = regexp.MustCompile(`\\\\|\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}`)

// joinSurrogates replaces the surrogate pairs in a JSON file, which YAML rejects, with their characters.
func joinSurrogates(body []byte) []byte {
	if !json.Valid(body) {
		return body
	}
	return surrogatePair.ReplaceAllFunc(body, func(match []byte) []byte {
		var character string
		if match[1] != 'u' || json.Unmarshal([]byte(`"`+string(match)+`"`), &character) != nil {
			return match
		}
		return []byte(character)
	})
}
