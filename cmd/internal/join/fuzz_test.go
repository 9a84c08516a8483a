package join

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/trust"
)

// FuzzToken uses the text both as a token and as the address in a token.
func FuzzToken(f *testing.F) {
	valid := Token{Address: "node-1:5001"}.Encode()
	for _, text := range []string{"", tokenPrefix, valid, " " + valid + "\r\n", valid[:len(valid)-1], Token{}.Encode()} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseToken(text)
		if err == nil && parsed.Address == "" {
			t.Fatal("accepted a token without an address")
		}
		token := NewToken(trust.CAPin{1}, text+":5001", []string{"secret"})
		encoded := token.Encode()
		if parsed, err := ParseToken(encoded); err != nil || parsed != token {
			t.Fatalf("got %v, %v, want %v", parsed, err, token)
		}
		if _, err := ParseToken(encoded + text); err == nil && strings.TrimSpace(text) != "" {
			t.Fatal("accepted a token with appended text")
		}
	})
}
