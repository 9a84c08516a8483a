package scan

import (
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestEncryptedImageIsGivenToNoScanner(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.image("a/x", "plain")
		var encrypted []meta.Digest
		for suffix, padding := range map[string]int{"+gzip+encrypted": 0, "+encrypted+zstd": 0, "+Encrypted": meta.MaxInlineBody} {
			encrypted = append(encrypted, w.named(suffix, w.put("a/x", "", object{
				"layers":  []object{w.layer("a/x", typeLayer, "plain"), w.layer("a/x", typeLayer+suffix, suffix)},
				"padding": strings.Repeat("x", padding),
			})))
		}
		w.wantScans(soon, "plain")
		for _, d := range encrypted {
			w.wantReport(d, "UNSCANNABLE encrypted, not scannable")
		}
		before := w.index()
		w.start()
		if w.wantScans(10*time.Minute, ""); w.index() != before {
			t.Errorf("a new leader wrote %d commands", w.index()-before)
		}
	})
}
