package owner

import "testing"

// FuzzPointer checks that a parsed pointer has an ID that is safe in an object name, and that it round-trips.
func FuzzPointer(f *testing.F) {
	for _, body := range []string{
		"", `{"cluster":"one","epoch":"e1"}`, `{"cluster":"one","epoch":"e1","pointer":{"id":"a1","location":"x"}}`,
		`{"pointer":{"id":"../a"}}`, `{"cluster":1,"pointer":{"id":"../a"}}`, `{"pointer":{"id":1}}`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		p, err := parsePointer(body)
		if err != nil || p == nil {
			return
		}
		if !validID.MatchString(p.ID) {
			t.Fatalf("accepted the ID %q", p.ID)
		}
		written, err := p.encode(body)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parsePointer(written); err != nil || again == nil || *again != *p {
			t.Fatalf("%+v was written and read as %+v, %v", p, again, err)
		}
	})
}
