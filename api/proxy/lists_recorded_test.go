package proxy

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"testing"
)

func TestListsAreComparedWithoutTheirCompression(t *testing.T) {
	encode := func(text string, level int) []byte {
		var out bytes.Buffer
		w, _ := flate.NewWriter(&out, level) // the levels are valid
		_, err := io.WriteString(w, text)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	const tags = `["aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"]`
	recorded := encode(tags, flate.NoCompression)
	if !isSameList(encode(tags, flate.BestCompression), recorded) {
		t.Error("another compression counts as a change")
	}
	if isSameList(encode(`["b"]`, flate.NoCompression), recorded) || isSameList(nil, recorded) {
		t.Error("another list, or none, does not count as a change")
	}
}
