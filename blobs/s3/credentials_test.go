package s3

import (
	"net/http"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// TestRenewedSecretWithSameKeyIDIsUsed covers a request that retrieves credentials before a renewal and signs after it. The next
// request must be signed with the new secret.
func TestRenewedSecretWithSameKeyIDIsUsed(t *testing.T) {
	config := Config{Bucket: "b", RegionEndpoint: "http://127.0.0.1:1", AccessKey: "id", SecretKey: "old"}
	keys, err := NewKeys(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	at := time.Now()
	sign := func(k *Keys, c aws.Credentials) string {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:1/b/key", nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := k.SignHTTP(t.Context(), c, r, "UNSIGNED-PAYLOAD", "s3", "us-east-1", at); err != nil {
			t.Fatal(err)
		}
		return r.Header.Get("Authorization")
	}
	retrieve := func(k *Keys) aws.Credentials {
		c, err := k.Retrieve(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	before := retrieve(keys)
	old := sign(keys, before)
	config.SecretKey = "new"
	if err := keys.Renew(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	fresh, err := NewKeys(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	if got := sign(keys, before); got != old {
		t.Errorf("a request that began before: %s, expected %s", got, old)
	}
	if got, want := sign(keys, retrieve(keys)), sign(fresh, retrieve(fresh)); got != want || got == old {
		t.Errorf("the next one: %s, expected %s", got, want)
	}
}
