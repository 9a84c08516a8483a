package meta

import "testing"

func TestNamePrefixesSkipToTheNextPossibleName(t *testing.T) {
	for name, want := range map[string]string{"": "b/", "b-c/x": "b/", "b/": "b/", "b/x": "b/x", "b0": "d", "d@01": "d@01", "e": afterAllNames} {
		if got := (NamePrefixes{"b/", "d"}).From(name); got != want {
			t.Errorf("from %q: got %q, expected %q", name, got, want)
		}
	}
}
