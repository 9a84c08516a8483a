package trust

import (
	"bytes"
	"errors"
	"testing"
)

func TestUnsealRequiresPurposeAndSecret(t *testing.T) {
	old, next, text := GenerateSecret(), GenerateSecret(), []byte("the password of a receiver")
	keys, err := New([]string{old}, "a", nil)
	if err != nil {
		t.Fatal(err)
	}
	sealed, _ := keys.Seal("row", text)
	if again, _ := keys.Seal("row", text); bytes.Contains(sealed, text) || bytes.Equal(sealed, again) {
		t.Fatalf("sealed as %q and %q", sealed, again)
	}
	if _, _, err := keys.Unseal("other row", sealed); err == nil {
		t.Error("it opens for another purpose")
	}
	for n := range sealed {
		if _, _, err := keys.Unseal("row", sealed[:n]); err == nil {
			t.Errorf("its first %d bytes open", n)
		}
	}
	for place, secrets := range [][]string{{old, next}, {next, old}} {
		keys.Reload(secrets)
		plain, stale, err := keys.Unseal("row", sealed)
		if !bytes.Equal(plain, text) || stale != (place == 1) || keys.SealedBy(sealed) != keys.SecretIDs()[place] {
			t.Errorf("with its secret in place %d: %q, stale %v, %v", place, plain, stale, err)
		}
	}
	keys.Reload([]string{next})
	if _, _, err := keys.Unseal("row", sealed); !errors.Is(err, ErrSealed) {
		t.Errorf("without its secret: %v", err)
	}
}
