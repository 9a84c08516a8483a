package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// minRenewal is the smallest extension of a valid CLI secret, so that an import that is repeated at once changes nothing.
const minRenewal = 24 * time.Hour

// ConvertCredential converts one credential of a request, whose defaults must be filled in, and encrypts its hash. old is the
// row of an earlier import, or nil. KIND_INVALID means that this credential cannot be imported. No error contains a secret or hash.
// With that error, the change still has the subject and the account of an OIDC user whose name is usable.
func (a *Authenticator) ConvertCredential(
	ctx context.Context, req *adminv1.ImportCredentialsRequest, from *adminv1.HarborCredential, old *metav1.Credential,
) (_ *metav1.CredentialChange, err error) {
	if !a.supportsLocal() {
		return nil, errNoLocalUsers
	}
	row := &metav1.Credential{
		Name:    &metav1.CredentialName{Source: req.GetSource(), Kind: from.GetKind(), Name: from.GetName()},
		Subject: cmp.Or(old.GetSubject(), from.GetSubject()), SourceId: from.GetId(), Updated: wallTime(from.GetUpdated()),
	}
	c := &metav1.CredentialChange{Credential: row}
	switch from.GetKind() {
	case meta.CredentialPassword:
		err = a.convertPassword(ctx, c, from, old)
	case meta.CredentialRobot:
		row.Login, row.Expires, c.Disabled = req.GetRobotPrefix()+from.GetName(), wallTime(from.GetExpires()), from.GetDisabled()
		err = a.sealSecret(row, old, passwords.FromHarbor("sha256", from.GetSalt(), from.GetHash()))
	case meta.CredentialCLISecret:
		row.Login, row.Expires = from.GetName(), time.Now().Add(req.GetCliSecretLifetime().AsDuration()).UnixNano()
		err = a.convertCLISecret(ctx, c, from, old)
	}
	return c, cmp.Or(err, meta.CheckCredential(c))
}

// wallTime returns 0 for nil. It moves other times into the range of positive Unix nanoseconds.
func wallTime(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	return time.Unix(min(max(t.GetSeconds(), 1), maxExpiry), int64(max(t.GetNanos(), 0))).UnixNano()
}

func setFingerprint(row *metav1.Credential, hash passwords.Hash) error {
	if hash.Scheme() == "" {
		return badRequest("expected a hash of 32 hex digits and a salt of 16 to 64 characters: set a new password or secret in Harbor")
	}
	sum := sha256.Sum256([]byte(string(hash) + " " + row.GetName().GetName()))
	row.Fingerprint = sum[:]
	return nil
}

func (a *Authenticator) convertPassword(
	ctx context.Context, c *metav1.CredentialChange, from *adminv1.HarborCredential, old *metav1.Credential,
) (err error) {
	row, hash := c.GetCredential(), passwords.FromHarbor(from.GetPasswordVersion(), from.GetSalt(), from.GetHash())
	if err := setFingerprint(row, hash); err != nil {
		return err
	}
	if old == nil {
		name := strings.TrimPrefix(row.GetSubject(), policy.KindUser)
		if err := cmp.Or(a.checkLoginFree(name), a.checkNotInDirectory(ctx, name)); err != nil {
			return err
		}
	}
	// An unusable detail must not keep a user from logging in by name.
	if meta.CheckUserProfile(from.GetFullName(), "") == nil {
		c.FullName = from.GetFullName()
	}
	if meta.CheckUserProfile("", from.GetEmail()) == nil {
		row.Login = from.GetEmail()
	}
	if row.GetLogin() != "" && row.GetLogin() != old.GetLogin() && a.checkNotInDirectory(ctx, row.GetLogin()) != nil {
		row.Login = ""
	}
	row.Hash, err = SealHash(a.cfg.Sealer, row.GetSubject(), string(hash))
	return err
}

// checkLoginFree rejects a name that clients cannot send, or that belongs to a local user or to the htpasswd file (AUTH-10).
func (a *Authenticator) checkLoginFree(name string) error {
	switch {
	case !validUser(name) || strings.Contains(name, ":"):
		return badRequest("the login name must have 1 to %d bytes, without colons or control characters", maxUser)
	case a.HasUser(name):
		return badRequest("the name %s belongs to a user of this registry, and an import never takes over an account", name)
	}
	return nil
}

func (a *Authenticator) checkNotInDirectory(ctx context.Context, name string) error {
	if a.cfg.Elsewhere.Directory == nil {
		return nil
	}
	switch _, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name); {
	case errors.Is(err, ErrUnavailable):
		return fmt.Errorf("check that the names are not in the LDAP directory: %w", providerError(err))
	case err == nil:
		return badRequest("the name %s belongs to a user of the LDAP directory, and an import never takes over an account", name)
	}
	return nil
}

// sealSecret sets the hash and fingerprint of a robot secret or CLI secret.
func (a *Authenticator) sealSecret(row, old *metav1.Credential, hash passwords.Hash) error {
	if err := setFingerprint(row, hash); err != nil {
		return err
	}
	if row.GetLogin() != old.GetLogin() {
		if err := a.checkLoginFree(row.GetLogin()); err != nil {
			return err
		}
	}
	if a.importedHash(old) == hash {
		row.Hash = old.GetHash()
		return nil
	}
	sealed, err := a.cfg.Sealer.Seal(meta.CredentialPurpose(row), []byte(hash))
	if err != nil {
		return fmt.Errorf("encrypt the hash of %s: %w", row.GetSubject(), err)
	}
	row.Hash = &metav1.Password{Scheme: hash.Scheme(), Sealed: sealed}
	return nil
}

func (a *Authenticator) convertCLISecret(
	ctx context.Context, c *metav1.CredentialChange, from *adminv1.HarborCredential, old *metav1.Credential,
) error {
	row, secret := c.GetCredential(), from.GetSecret()
	account, err := a.accountOfSubiss(from)
	if err == nil && old == nil {
		err = a.resolveAccount(row, account)
	}
	if err == nil {
		c.Account = account
	}
	if secret == "" || len(secret) > maxPassword {
		return badRequest("expected the decrypted secret: import again with Harbor's key file")
	}
	if err == nil && old == nil {
		err = a.checkNotInDirectory(ctx, row.GetLogin())
	}
	if err != nil {
		return err
	}
	hash := a.importedHash(old)
	// The lifetime starts again with each import, because the first can precede the switch by months.
	switch gain := time.Duration(row.GetExpires() - old.GetExpires()); {
	case old.GetSourceId() != from.GetId() || !hash.Matches(secret):
		hash = passwords.NewHarborSecret(secret)
	case gain < minRenewal && old.GetExpires() > time.Now().UnixNano():
		row.Expires = old.GetExpires()
	}
	return a.sealSecret(row, old, hash)
}

// accountOfSubiss returns the account that the user's login through the issuer would create.
func (a *Authenticator) accountOfSubiss(from *adminv1.HarborCredential) (*metav1.Account, error) {
	for _, p := range a.providers() {
		sub, ok := strings.CutSuffix(from.GetSubiss(), p.Issuer)
		if !ok || sub == "" {
			continue
		}
		person := Person{ID: p.Issuer + "#" + sub}
		for _, group := range from.GetGroups() {
			person.Groups = append(person.Groups, p.GroupPrefix+group)
		}
		return accountOf(p.Name, person), nil
	}
	return nil, badRequest("no issuer for people in auth.oidc matches the end of %.200q: add Harbor's issuer, and import again",
		from.GetSubiss())
}

// resolveAccount replaces the subject of a user who has already logged in under another name.
func (a *Authenticator) resolveAccount(row *metav1.Credential, account *metav1.Account) error {
	return a.viewLocal(func(v *meta.View) error {
		holder, err := v.Access().Holder(account)
		if err != nil {
			return err
		}
		subject := cmp.Or(holder, row.GetSubject())
		row.Subject = subject
		err = cmp.Or(a.checkSource(v.Access(), strings.TrimPrefix(subject, policy.KindUser), account.GetSource()),
			checkNotPreDisabled(v.Access(), subject))
		if meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
			return badRequest("%s is disabled, or belongs to another user of this registry", subject)
		}
		return err
	})
}
