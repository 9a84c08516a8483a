package units

import "testing"

func TestShortening(t *testing.T) {
	for in, want := range map[string][3]string{
		"abc":   {"abc", "abc", "abc"},
		"abcd":  {"abc", "abc…", "abc..."},
		"abé":   {"ab", "ab…", "ab\xc3..."},
		"a\xff": {"a", "a\xff", "a\xff"},
	} {
		if got := [3]string{Truncate(in, 3), Shorten(in, 3), Excerpt(in, 3)}; got != want {
			t.Errorf("Truncate, Shorten and Excerpt of %q: got %q, want %q", in, got, want)
		}
	}
}
