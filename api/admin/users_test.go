package admin

import (
	"context"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// plainUsers implements LocalUsers without cryptography. The scripts of cmd/internal/cli use the real implementation.
type plainUsers struct{ LocalUsers }

func (plainUsers) CheckNewUser(context.Context, string) error { return nil }
func (plainUsers) RequiresTOTP(meta.Access, string) bool      { return false }
func (plainUsers) CanDecrypt([]byte) bool                     { return true }

func (plainUsers) NewLink(name string, _ time.Duration) (string, *metav1.PasswordLink, error) {
	return "/" + name, &metav1.PasswordLink{Sha256: make([]byte, sha256.Size), Expires: expiryAfter(time.Hour)}, nil
}

func (plainUsers) NewPassword(_, password string) (*metav1.Password, error) {
	return &metav1.Password{Scheme: "bcrypt$10", Sealed: []byte(password)}, nil
}

func (plainUsers) ReadHtpasswd(context.Context, []byte) ([]*metav1.ImportedUser, []string, error) {
	return nil, nil, nil
}

func TestOnlyTheSocketSetsAPassword(t *testing.T) {
	f := newAccessFixture(t)
	for _, method := range []string{"CreateUser", "ResetPassword"} {
		f.want("root", method, "{'name':'new','password':'p'}", "permission_denied")
		f.want("socket", method, "{'name':'new','password':'p','linkLifetime':'60s'}", "invalid_argument")
		f.want("socket", method, "{'name':'new','password':'p'}", "!'code'", "!'link'")
	}
}
