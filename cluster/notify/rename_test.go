package notify

import (
	"strings"
	"testing"
)

func TestARenameIsOneEventOfTheNewName(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.push("a/x", "v1 v2")
		w.create("a/old", "", "tag", "manifest", "repository")
		w.create("b/new", "", "tag", "manifest", "repository")
		w.do(`start_rename {from: "a/x" repository: "b/x"}`)
		for range 2 {
			w.do(`continue_rename {from: "a/x" repository: "b/x" limit: 300}`)
		}
		w.wantDelivered("old", "")
		w.wantDelivered("new", "repository.rename")
		w.mu.Lock()
		defer w.mu.Unlock()
		if !strings.Contains(w.last, `"fromRepository":"a/x"`) {
			t.Errorf("the old name is missing: %s", w.last)
		}
	})
}
