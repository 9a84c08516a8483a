package sbom

import (
	"cmp"
	"errors"
	"io"
)

var errSeveral = errors.New("the file has several JSON documents: attach each one separately")

// parseSingleJSON parses a JSON object. It rejects a file with further objects, whose packages a search would miss.
func (p *parser) parseSingleJSON(r io.Reader) error {
	objects := &objectCounter{}
	r = io.TeeReader(r, objects)
	if err := p.parseJSON(r); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r)
	if objects.count > 1 {
		return cmp.Or(err, errSeveral)
	}
	return err
}

// objectCounter counts the top-level objects of JSON text. The decoder cannot, because it stops at the payload of an envelope.
type objectCounter struct {
	count, depth      int
	inString, escaped bool
}

func (o *objectCounter) Write(text []byte) (int, error) {
	for _, c := range text {
		switch {
		case o.escaped:
			o.escaped = false
		case c == '"':
			o.inString = !o.inString
		case o.inString:
			o.escaped = c == '\\'
		case c == '{':
			if o.depth == 0 {
				o.count++
			}
			o.depth++
		case c == '}':
			o.depth--
		}
	}
	return len(text), nil
}
