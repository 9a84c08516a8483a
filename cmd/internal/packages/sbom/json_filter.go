package sbom

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"
)

var errSeveral = errors.New("the file has several JSON documents: attach each one separately")

// parseSingleJSON parses a JSON object. It rejects a file with further objects, whose packages a search would miss.
func (p *parser) parseSingleJSON(r io.Reader) error {
	filter := &jsonFilter{r: r}
	if err := p.parseJSON(filter); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, filter)
	if filter.objects > 1 {
		return cmp.Or(err, errSeveral)
	}
	return err
}

// usedKeys has the keys whose values the parser reads, in envelopes, CycloneDX, SPDX 2 and SPDX 3. Like encoding/json, it ignores case.
var usedKeys = keySet(`dsseEnvelope payload predicate Data

	metadata component components type group name version purl licenses license id expression evidence vulnerabilities

	packages versionInfo primaryPackagePurpose sourceInfo licenseConcluded licenseDeclared externalRefs referenceLocator
	hasExtractedLicensingInfos licenseId documentNamespace

	@context @graph @id @type spdxId element rootElement from to relationshipType externalIdentifier identifier
	software_packageVersion software_packageUrl software_primaryPurpose software_sourceInfo simplelicensing_licenseExpression
	expandedlicensing_member expandedlicensing_subjectLicense expandedlicensing_subjectExtendableLicense`)

// maxKey exceeds the length of all usedKeys.
const maxKey = 48

func keySet(keys string) map[string]bool {
	set := map[string]bool{}
	for key := range strings.FieldsSeq(strings.ToLower(keys)) {
		set[key] = true
	}
	return set
}

// jsonFilter replaces the values of unused keys with an empty list, so that neither their size nor their content can reject a document.
// Of a list of properties, it keeps only those that start with usedProperty.
type jsonFilter struct {
	r io.Reader
	// objects counts the top-level objects. The decoder cannot, because it stops at the payload of an envelope.
	objects, depth    int
	inString, escaped bool
	// key is the start of the last string, in lower case.
	key []byte
	// dropDepth is the depth of the member whose value is being dropped, or 0.
	dropDepth int
	// inProperties is true if that value is a list of properties. property is the start of the current one, and kept has the used ones.
	inProperties bool
	property     []byte
	kept         [][]byte

	out bytes.Buffer
	err error
}

func (f *jsonFilter) Read(b []byte) (int, error) {
	for f.out.Len() == 0 && len(b) > 0 {
		if f.err != nil {
			return 0, f.err
		}
		var n int
		n, f.err = f.r.Read(b)
		for _, c := range b[:n] {
			f.filter(c)
		}
	}
	return f.out.Read(b)
}

func (f *jsonFilter) filter(c byte) {
	wasDropping := f.dropDepth > 0
	f.advance(c)
	switch {
	case !wasDropping:
		f.out.WriteByte(c)
	case f.dropDepth == 0:
		f.out.WriteByte('[')
		f.out.Write(bytes.Join(f.kept, []byte{','}))
		f.out.Write([]byte{']', c})
		f.kept = nil
	case f.inProperties:
		f.collectProperty(c)
	}
}

func (f *jsonFilter) collectProperty(c byte) {
	fits := len(f.property) < 4*MaxText && len(f.kept) < maxValues
	if f.depth > f.dropDepth+1 {
		if fits {
			f.property = append(f.property, c)
		}
		return
	}
	if fits && bytes.Contains(f.property, []byte(usedProperty)) {
		f.kept = append(f.kept, append(bytes.Clone(f.property), c))
	}
	f.property = f.property[:0]
}

func (f *jsonFilter) advance(c byte) {
	switch {
	case f.escaped:
		f.escaped = false
	case c == '"':
		f.inString = !f.inString
		if f.inString {
			f.key = f.key[:0]
		}
	case f.inString:
		f.escaped = c == '\\'
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		if len(f.key) < maxKey {
			f.key = append(f.key, c)
		}
	case c == '{', c == '[':
		if f.depth == 0 {
			f.objects++
		}
		f.depth++
	case c == '}', c == ']', c == ',':
		if f.depth == f.dropDepth {
			f.dropDepth = 0
		}
		if c != ',' {
			f.depth--
		}
	case c == ':' && f.dropDepth == 0:
		if !usedKeys[string(f.key)] && !slices.Contains(f.key, '\\') {
			f.dropDepth, f.inProperties = f.depth, string(f.key) == "properties"
		}
	}
}
