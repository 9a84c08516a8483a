package layout

import (
	"strings"
	"testing"
)

func TestALargeZstdWindowIsRejectedWithACommandThatReadsIt(t *testing.T) {
	// Frame headers as in RFC 8878, section 3.1.1.1.
	for name, header := range map[string]string{
		"a stream with a window of 1 GiB": "\x28\xb5\x2f\xfd\x00\xa0",
		"a single segment of 256 MiB":     "\x28\xb5\x2f\xfd\xa0\x00\x00\x00\x10",
	} {
		if got := describe(t, piped([]byte(header+"\x01\x00\x00"))); !strings.Contains(got, "zstd -dc --long=31 FILE | pontoon import layout -") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
