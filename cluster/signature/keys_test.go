package signature

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"testing"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
)

func TestRSAKeyVerifiesWithEachSHA2Hash(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	st.Must(t, err)
	for _, hash := range []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512} {
		sum := hash.New()
		sum.Write([]byte("signed"))
		signature, err := key.Sign(rand.Reader, sum.Sum(nil), hash)
		st.Must(t, err)
		if !isSignedBy(key.Public(), newCosignSignature([]byte("signed"), signature, nil)) || isSignedBy(key.Public(), newCosignSignature([]byte("other"), signature, nil)) {
			t.Errorf("%v: it must count for its message, and no other", hash)
		}
	}
}
