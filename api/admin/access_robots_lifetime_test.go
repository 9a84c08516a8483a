package admin

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestASecretThatWasImportedExpiredGetsAUsableSuccessor(t *testing.T) {
	imported := &metav1.Secret{Expires: int64(time.Hour), Created: &metav1.Stamp{WallTime: int64(2 * time.Hour)}}
	if got := lifetimeOf(meta.SecretItem{Secret: imported}); got != defaultTokenLifetime {
		t.Errorf("got %v, want %v", got, defaultTokenLifetime)
	}
}
