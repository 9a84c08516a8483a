package meta

import (
	"encoding/hex"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// U+1FAE9 is printable since Unicode 16. The expected values are those of Go 1.26, which built the first releases.
func TestStoredTextDoesNotChangeWithUnicode(t *testing.T) {
	label := storedObjectLabel(metav1.ObjectKind_OBJECT_KIND_MIRROR, "é\U0001FAE9")
	if want := `mirror "é\U0001fae9"`; label != want {
		t.Errorf("got the label %s, want %s", label, want)
	}
	hash := hex.EncodeToString(hashDescriptor([]byte("{\"annotations\":{\"a\":\"\U0001FAE9\"}}")))
	if want := "1748d673a4e7"; !strings.HasPrefix(hash, want) {
		t.Errorf("got the descriptor's hash %s, want the prefix %s", hash, want)
	}
}
