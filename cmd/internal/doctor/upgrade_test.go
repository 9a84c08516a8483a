package doctor

import (
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

func TestUnreservedNamesAreOnlyANote(t *testing.T) {
	for auth, want := range map[string]int{"local": 0, "{htpasswd: {path: /users}}": 1} {
		c, err := config.Parse("p.yml", []byte("version: 0.1\nauth: "+auth), config.Host{Name: "here"})
		if err != nil {
			t.Fatal(err)
		}
		got := noteUnreservedNames(c.Auth)
		if len(got) != want || (want == 1 && got[0].GetLevel() != levelNote) {
			t.Errorf("%s: got %v, expected %d notes", auth, got, want)
		}
	}
}
