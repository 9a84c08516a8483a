package agent

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestAKeyIsReplacedOnlyOnAHostWithAnotherName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.key")
	last, err := LoadKey(path) // older releases recorded no name
	if err != nil {
		t.Fatal(err)
	}
	for _, start := range []struct{ name, previous string }{{"template", ""}, {"template", ""}, {"clone", "template"}, {"clone", ""}} {
		previous, errRemove := RemoveCopiedKey(path, start.name)
		key, errLoad := LoadKey(path)
		err := errors.Join(errRemove, errLoad)
		if err != nil || previous != start.previous || key.Equal(last) != (previous == "") {
			t.Errorf("%+v: got %q, the same key: %v, and %v", start, previous, key.Equal(last), err)
		}
		last = key
	}
}
