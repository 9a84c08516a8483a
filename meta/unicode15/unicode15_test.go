package unicode15

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"testing"
	"unicode"
)

// The hashes are those of strconv.Quote, norm.NFC.String and strings.ToLower in Go 1.26, which has Unicode 15.
func TestEveryCharacterIsTreatedAsInUnicode15(t *testing.T) {
	quote := func(text string) string { return Escape(strconv.Quote(text)) }
	for _, tc := range []struct {
		name      string
		transform func(string) string
		want      string
	}{
		{"Escape", quote, "9153d622987e569732cda08f1f85497db1438f11fdc5558048c42060888ca865"},
		{"NFC", NFC, "8ca4415f84ebb7bcc19a539ac177ad0845061e616a0d055417488fa59ea2bfbc"},
		{"ToLower", ToLower, "d3656997031959139a70d3c385b0b2b9f10325f99a844ef4d088490657e331b6"},
	} {
		hash := sha256.New()
		for r := range unicode.MaxRune + 1 {
			fmt.Fprint(hash, tc.transform(fmt.Sprintf("A%c\u0323%[1]c\u0307\xff", r)))
		}
		if got := fmt.Sprintf("%x", hash.Sum(nil)); got != tc.want {
			t.Errorf("%s: got the hash %s, want %s", tc.name, got, tc.want)
		}
	}
}
