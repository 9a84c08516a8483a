package sbom

import (
	"bufio"
	"bytes"
)

// usedElements has the elements below the root that the parser reads, except for the properties with a source package.
var usedElements = keySet(`metadata component components group name version purl licenses license id expression expression-detailed
	evidence properties vulnerabilities vulnerability`)

// xmlFilter removes comments and unused elements, because encoding/xml keeps a whole token in memory even to skip it.
type xmlFilter struct {
	r *bufio.Reader
	// token is the unread part of the current token. It is cut once it exceeds maxXMLEntryBytes.
	token bytes.Buffer
	// dropDepth is the depth of the element that is being dropped, or 0.
	depth, dropDepth int
}

func (f *xmlFilter) Read(b []byte) (int, error) {
	for f.token.Len() == 0 {
		keep, err := f.readToken()
		switch {
		case err != nil:
			return 0, err
		case !keep:
			f.token.Reset()
		case f.token.Len() > maxXMLEntryBytes:
			return 0, errEntry
		}
	}
	return f.token.Read(b)
}

func (f *xmlFilter) readToken() (keep bool, err error) {
	start, err := f.r.Peek(len("<!-"))
	if err != nil {
		return false, err
	}
	keep = f.dropDepth == 0
	switch {
	case start[0] != '<':
		return keep, f.readText()
	case start[1] == '?':
		return false, f.readThrough("?>")
	case string(start) == "<!-":
		return false, f.readThrough("-->")
	case string(start) == "<![":
		return keep, f.readThrough("]]>")
	case start[1] == '!':
		return keep, f.readThrough(">")
	case start[1] == '/':
		f.endElement()
		return keep, f.readThrough(">")
	}
	return f.readStartTag()
}

func (f *xmlFilter) readByte() (byte, error) {
	c, err := f.r.ReadByte()
	if f.token.Len() <= maxXMLEntryBytes {
		f.token.WriteByte(c)
	}
	return c, err
}

// readThrough reads up to and including end, which has at most three bytes.
func (f *xmlFilter) readThrough(end string) (err error) {
	var last [3]byte
	for err == nil && string(last[len(last)-len(end):]) != end {
		copy(last[:], last[1:])
		last[2], err = f.readByte()
	}
	return err
}

// readText reads up to the next markup, and discards indentation.
func (f *xmlFilter) readText() error {
	if err := f.readThrough("<"); err != nil {
		return err
	}
	text := bytes.TrimSuffix(f.token.Bytes(), []byte("<"))
	if len(bytes.TrimSpace(text)) == 0 {
		text = nil
	}
	f.token.Truncate(len(text))
	return f.r.UnreadByte()
}

func (f *xmlFilter) readStartTag() (keep bool, err error) {
	var previous, c byte
	for c != '>' {
		previous = c
		c, err = f.readByte()
		if c == '"' || c == '\'' {
			err = f.readThrough(string(c))
		}
		if err != nil {
			return false, err
		}
	}
	f.depth++
	if f.depth > 1 && f.dropDepth == 0 && !isUsedTag(f.token.Bytes()) {
		f.dropDepth = f.depth
	}
	keep = f.dropDepth == 0
	if previous == '/' {
		f.endElement()
	}
	return keep, nil
}

func (f *xmlFilter) endElement() {
	if f.depth == f.dropDepth {
		f.dropDepth = 0
	}
	f.depth--
}

func isUsedTag(tag []byte) bool {
	name := tag[:max(0, bytes.IndexAny(tag, " \t\r\n/>"))]
	name = name[bytes.LastIndexAny(name, "<:")+1:]
	return usedElements[string(name)] || bytes.Contains(tag, []byte(usedProperty))
}
