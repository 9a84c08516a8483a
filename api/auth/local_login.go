package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxRehashes limits the new hashes that wait to be stored. Others are computed again at a later login.
const maxRehashes = 1000

var (
	errTokenRequired = unauthenticated("this user has a second factor, so the password does not work here: " +
		"use a personal token as the password. Create one in the web console, or run `pontoon login`")
	errLocalDisabled = unauthenticated("logins of local users are turned off (auth.local.disabled): " +
		"ask an admin to move your user to the identity provider with `pontoon user move`")
	errNotLocal = badRequest("this is not a local user: use `docker login`, and change the password where it is managed")
)

// localEntry is the state of a login name among the local users and the imported credentials.
type localEntry struct {
	// name is the user's name if the login name is an imported email address, and otherwise the login name.
	name string
	// user is nil if the name has no local user, and secret is nil if it has no imported secret.
	user            *metav1.User
	secret          *metav1.Credential
	ignoresHtpasswd bool
}

func (a *Authenticator) localEntryOf(access meta.Access, name string) localEntry {
	switch imported := access.CredentialOfLogin(name); {
	case imported == nil || a.inHtpasswd(access, name):
	case imported.GetName().GetKind() == meta.CredentialPassword:
		name = strings.TrimPrefix(imported.GetSubject(), policy.KindUser)
	default:
		return localEntry{name: name, secret: imported}
	}
	subject := policy.KindUser + name
	keepsAccount := access.Account(subject) != nil && a.rejectsLine(access, name)
	return localEntry{name: name, user: access.User(subject), ignoresHtpasswd: access.IgnoresHtpasswd(subject) || keepsAccount}
}

// version changes whenever another password becomes the correct one, and whenever the hash is encrypted again.
func (e localEntry) version() string {
	stored := cmp.Or(e.user.GetPassword(), e.secret.GetHash())
	return strconv.FormatBool(e.ignoresHtpasswd) + strconv.FormatUint(stored.GetGeneration(), 10) + string(stored.GetSealed())
}

// byPassword verifies a password with the source that owns the name (AUTH-10).
func (a *Authenticator) byPassword(r *http.Request, name, password string) (*login, error) {
	entry := localEntry{name: name}
	a.readLocal(func(access meta.Access) { entry = a.localEntryOf(access, name) })
	l, err := a.verifyPassword(r, entry, password)
	if errors.Is(err, ErrWrongLogin) && a.supportsLocal() {
		// This node may not have applied a new password yet. Every name causes this read (AUTH-2).
		if latest, ok := a.latestEntry(r.Context(), name); ok && latest.version() != entry.version() {
			l, err = a.verifyPassword(r, latest, password)
		}
	}
	if l.secretHash == nil { // authorizeLogin counts a correct secret
		a.countLogin(resultOf(err))
	}
	return l, err
}

func (a *Authenticator) latestEntry(ctx context.Context, name string) (entry localEntry, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, freshStateTimeout)
	defer cancel()
	err := a.cfg.Ledger.View(ctx, meta.Read{Content: true}, func(v *meta.View) error {
		entry = a.localEntryOf(v.Access(), name)
		return nil
	})
	return entry, err == nil
}

func (a *Authenticator) verifyPassword(r *http.Request, entry localEntry, password string) (*login, error) {
	name, set := entry.name, a.users.snapshot()
	l := &login{Identity: policy.Identity{Name: name, Subject: policy.KindUser + name, Method: ModeHtpasswd}}
	if entry.ignoresHtpasswd || a.cfg.Path == "" {
		l.Method = policy.MethodLocal
	}
	check := passwordCheck{user: name, password: password, otherSchemes: a.storedSchemes, hash: func() passwords.Hash { return "" }}
	if a.supportsLocal() {
		check.version = entry.version()
		for _, key := range a.cfg.Keys() { // another cluster secret may decrypt a hash for which failures are cached
			check.version += key.ID
		}
	}
	switch stored := entry.user.GetPassword(); {
	case entry.secret != nil:
		return a.byImportedSecret(r, entry.secret, check)
	case stored != nil:
		l.passwordGeneration = stored.GetGeneration()
		check.hash = func() passwords.Hash { return a.unsealHash(l.Subject, stored) }
		check.rehash = func() { a.queueRehash(l.Subject, stored, password) }
	case set.lines[name] != "" && !entry.ignoresHtpasswd:
		l.line = set.lines[name]
		check.hash = func() passwords.Hash { return passwords.Hash(set.hashes[name]) }
	case entry.user == nil && a.cfg.Elsewhere.Directory != nil:
		return a.byDirectory(r, name, password)
	}
	return l, a.users.verify(r, a.network(r), set, check)
}

// unsealHash decrypts a local user's hash. It returns "" if that fails, so that every password is wrong.
func (a *Authenticator) unsealHash(subject string, stored *metav1.Password) passwords.Hash {
	plain, _, err := a.cfg.Sealer.Unseal(meta.PasswordPurpose(subject), stored.GetSealed())
	if err != nil {
		a.cfg.Log.Warn("a password hash cannot be decrypted: add the former cluster secret, or reset the password",
			"user", subject, "error", err)
		return ""
	}
	return passwords.Hash(plain)
}

// queueRehash hashes a correct password with the current scheme. Run stores the hash, so the login needs no quorum.
func (a *Authenticator) queueRehash(subject string, old *metav1.Password, password string) {
	if a.cfg.Standby || old.GetScheme() == passwords.Current {
		return
	}
	next, err := SealHash(a.cfg.Sealer, subject, string(passwords.New(password)))
	if err != nil {
		a.cfg.Log.Warn("a password keeps its former hash", "error", err)
		return
	}
	select {
	case a.rehashes <- &metav1.ResealedValue{Subject: subject, Old: old.GetSealed(), Sealed: next.GetSealed(), Scheme: next.GetScheme()}:
	default:
	}
}

func (a *Authenticator) flushRehashes(ctx context.Context) error {
	batch := &metav1.ResealUsers{}
	for range len(a.rehashes) {
		batch.Values = append(batch.Values, <-a.rehashes)
	}
	if len(batch.GetValues()) == 0 {
		return nil
	}
	return a.propose(ctx, &metav1.Command{Kind: &metav1.Command_ResealUsers{ResealUsers: batch}})
}

// checkLocalUser checks any login of a name that has or had a local user, and binds a password to the user's generation.
func (a *Authenticator) checkLocalUser(access meta.Access, l *login) error {
	l.user = access.User(l.Subject)
	presentsPassword := l.passwordGeneration != 0
	if presentsPassword {
		if l.passwordGeneration != l.user.GetPassword().GetGeneration() {
			return ErrWrongLogin
		}
		l.Issued = l.user.GetGeneration()
	}
	switch enrolled := l.user.GetTotp() != nil; {
	case l.user == nil:
		return unauthenticated("%s was deleted", l.Subject)
	case a.cfg.LocalDisabled, access.InheritsLocalDisabled(a.cfg.Standby):
		return errLocalDisabled
	case l.firstFactorOnly:
	case enrolled && presentsPassword:
		return errTokenRequired
	case !enrolled && a.RequiresTOTP(access, l.Subject):
		return ErrEnrollmentRequired
	}
	return nil
}

// checkFirstFactor checks a login with a verified password against up-to-date state, and sets login.user. The caller must
// check the second factor. From then on, the login is valid only for the user's present generation.
func (a *Authenticator) checkFirstFactor(r *http.Request, l *login) error {
	l.Time, l.Address, l.firstFactorOnly = time.Now().UnixNano(), a.cfg.ClientAddress(r), true
	err := a.cfg.Ledger.View(r.Context(), meta.Read{}, func(v *meta.View) error { return a.evaluate(v, r, l, nil) })
	l.passwordGeneration, l.firstFactorOnly = 0, false
	return err
}

// Proof holds the credentials that a local user must present to change them. No session or token can replace it (AUTH-20).
type Proof struct {
	User, Password string
	// Code is a TOTP code or a recovery code. It is ignored if the user has no second factor.
	Code string
}

// prove verifies a Proof, and reports a failed login. precondition, if not nil, is called after the password is verified
// and before the code is used up.
func (a *Authenticator) prove(r *http.Request, p Proof, precondition func(*login) error) (l *login, err error) {
	if err := a.checkSelfService(r); err != nil {
		return nil, err
	}
	defer func() { a.reportLogin(r, l, err) }()
	if len(p.User) > maxUser || len(p.Password) > maxPassword {
		return unverifiedLogin(methodUnknown), unauthenticated("%v", errLongBasic)
	}
	if l, err = a.byPassword(r, p.User, p.Password); err != nil {
		return l, err
	}
	if l.Method != policy.MethodLocal {
		return l, errNotLocal
	}
	if err := a.checkFirstFactor(r, l); err != nil {
		return l, err
	}
	if precondition != nil {
		if err := precondition(l); err != nil {
			return l, err
		}
	}
	return l, a.checkSecondFactor(r.Context(), l, p.Code)
}

// localDisabled reports whether this node's configuration or its primary site has turned local logins off.
func (a *Authenticator) localDisabled() bool {
	inherited := false
	a.readLocal(func(access meta.Access) { inherited = access.InheritsLocalDisabled(a.cfg.Standby) })
	return a.cfg.LocalDisabled || inherited
}

// checkSelfService returns an error if no local user could set or change credentials with this request.
func (a *Authenticator) checkSelfService(r *http.Request) error {
	switch {
	case !a.supportsLocal():
		return errNoLocalUsers
	case a.localDisabled():
		return errLocalDisabled
	case a.cfg.Standby:
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE,
			"this standby site is read-only: use the primary site, whose passwords and tokens work here too")
	}
	_, err := a.secureSite(r)
	return err
}

// commitFor commits a command on the node's authority, with the user's name in its events. It returns the result's count.
func (a *Authenticator) commitFor(ctx context.Context, l *login, c *metav1.Command) (int64, error) {
	result, err := a.commit(ctx, policy.Identity{Name: l.Name, Method: l.Method, Address: l.Address}, c)
	return result.GetCount().GetRows(), err
}

// changeCredentials commits a change for a proven login. The login and the request's session stay valid.
func (a *Authenticator) changeCredentials(r *http.Request, l *login, c *metav1.ChangeCredentials) error {
	c.Subject, c.Generation = l.Subject, l.Issued
	if cookie, ok := a.cookieOf(r); ok {
		c.KeepSession = meta.SecretID(cookie.sum)
	}
	generation, err := a.commitFor(r.Context(), l, &metav1.Command{Kind: &metav1.Command_ChangeCredentials{ChangeCredentials: c}})
	l.Issued = uint64(generation)
	return err
}
