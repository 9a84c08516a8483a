package sbom

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// errPayloadRead ends the parsing of an envelope, whose decoder cannot continue after the payload.
var errPayloadRead = errors.New("the payload has been read")

// jsonStream reads the values of a JSON document one by one.
type jsonStream struct {
	*json.Decoder
	entry *entryReader
}

func (s jsonStream) token() (json.Token, error) {
	s.entry.begin(maxEntryBytes)
	return s.Token()
}

func (p *parser) parseJSON(r io.Reader) error {
	entry := &entryReader{r: r, separators: ",[{"}
	err := p.parseValue(jsonStream{json.NewDecoder(entry), entry})
	if errors.Is(err, errPayloadRead) {
		return nil
	}
	// The decoder reports an end between the elements of an array as a syntax error. It reads on only while the syntax is right.
	if _, isSyntax := errors.AsType[*json.SyntaxError](err); isSyntax && entry.ended {
		return io.ErrUnexpectedEOF
	}
	return err
}

// parseValue reads a document, a statement or an envelope. Their keys do not overlap.
func (p *parser) parseValue(s jsonStream) error {
	p.nesting++
	if p.nesting > maxNesting {
		return errFormat
	}
	first, err := s.token()
	if text, ok := first.(string); ok { // cosign attest --type spdx
		return p.parse(strings.NewReader(text))
	}
	if first != json.Delim('{') {
		return cmp.Or(err, errFormat)
	}
	for {
		token, err := s.token()
		key, ok := token.(string)
		if !ok {
			return err
		}
		if err := p.parseMember(s, key); err != nil {
			return err
		}
	}
}

func (p *parser) parseMember(s jsonStream, key string) error {
	switch key {
	case "spdxVersion":
		p.Format = "spdx"
	case "bomFormat":
		p.Format = "cyclonedx"
	case "documentNamespace":
		var namespace lenientText
		s.entry.begin(maxEntryValues)
		err := s.Decode(&namespace)
		p.addNamespace(string(namespace))
		return err
	case "packages":
		return decodeEach(s, key, p.addSPDX)
	case "hasExtractedLicensingInfos":
		return decodeEach(s, key, p.addLicenseName)
	case "documentDescribes", "relationships":
		p.contents.hasSubject = true
	case "vulnerabilities":
		return s.skip(func() { p.contents.hasVulnerabilities = true })
	case "@context", "@graph", "element", "rootElement":
		values, err := p.readGraph(s, 0)
		if key == "@context" && strings.Contains(strings.Join(values, " "), "spdx") {
			p.Format = "spdx"
		}
		return err
	case "components":
		return decodeEach(s, key, p.addComponent)
	case "metadata":
		return p.parseMetadata(s)
	case "dsseEnvelope", "predicate", "Data": // cosign 1 puts the document into predicate.Data
		return p.parseValue(s)
	case "payload":
		payload := &payloadReader{r: bufio.NewReader(io.MultiReader(s.Buffered(), s.entry.r))}
		if _, err := payload.r.ReadSlice('"'); err != nil {
			return err
		}
		return cmp.Or(p.parse(base64.NewDecoder(base64.RawStdEncoding, payload)), errPayloadRead)
	}
	return s.skip(func() {})
}

// decodeEach passes each element of an array to add.
func decodeEach[T any](s jsonStream, key string, add func(*T) error) error {
	first, err := s.token()
	if first == nil {
		return err
	}
	if first != json.Delim('[') {
		return fmt.Errorf("%s: expected a list", key)
	}
	for i := 0; s.More(); i++ {
		var element T
		s.entry.begin(maxEntryValues)
		err := s.Decode(&element)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = fmt.Errorf("unexpected %s in the field %q", wrong.Value, lastKey(wrong.Field))
		}
		if err != nil {
			return fmt.Errorf("%s[%d]: %w", key, i, err)
		}
		if err := add(&element); err != nil {
			return err
		}
	}
	_, err = s.token()
	return err
}

// lastKey returns the last part of a dotted path that is not an array index.
func lastKey(path string) string {
	for _, part := range slices.Backward(strings.Split(path, ".")) {
		if strings.Trim(part, "0123456789") != "" {
			return part
		}
	}
	return ""
}

// lenientText is a string that is empty if the JSON value has another type.
type lenientText string

func (t *lenientText) UnmarshalJSON(value []byte) error {
	if value[0] != '"' {
		return nil
	}
	return json.Unmarshal(value, (*string)(t))
}

// ignored accepts any JSON value.
type ignored struct{}

func (*ignored) UnmarshalJSON([]byte) error { return nil }

// skip reads a value, and calls visit for each of its elements or members. Only these must be within the limit of an entry.
func (s jsonStream) skip(visit func()) error {
	first, err := s.token()
	if _, ok := first.(json.Delim); !ok {
		return err
	}
	for s.More() {
		visit()
		if first == json.Delim('{') {
			if _, err := s.token(); err != nil {
				return err
			}
		}
		s.entry.begin(maxEntryBytes)
		if err := s.Decode(&ignored{}); err != nil {
			return err
		}
	}
	_, err = s.token()
	return err
}

// payloadReader reads the rest of a JSON string as standard base64 without padding. DSSE also allows the URL-safe alphabet.
type payloadReader struct {
	r   *bufio.Reader
	err error
}

func (p *payloadReader) Read(b []byte) (n int, _ error) {
	for n < len(b) && p.err == nil {
		b[n], p.err = p.next()
		if p.err == nil {
			n++
		}
	}
	return n, p.err
}

func (p *payloadReader) next() (byte, error) {
	c, err := p.r.ReadByte()
	if c == '\\' {
		c, err = p.unescape()
	}
	switch c {
	case '"', '=':
		return 0, io.EOF
	case '-':
		return '+', nil
	case '_':
		return '/', nil
	}
	return c, err
}

// unescape decodes the sequence after a backslash. Some encoders escape /, + or =.
func (p *payloadReader) unescape() (byte, error) {
	sequence, err := p.r.Peek(len("u002b"))
	if len(sequence) == 0 {
		return 0, err
	}
	if sequence[0] != 'u' {
		sequence = sequence[:1]
	}
	var text string
	if err := json.Unmarshal([]byte(`"\`+string(sequence)+`"`), &text); err != nil {
		return 0, err
	}
	_, err = p.r.Discard(len(sequence))
	return text[0], err
}
