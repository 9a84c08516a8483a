package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"

	"golang.org/x/sync/singleflight"
	"golang.org/x/text/unicode/norm"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxBinds limits concurrent LDAP logins.
const maxBinds = 8

// tokenPattern matches tokens sent by mistake: for another registry, truncated, or quoted by jq. Active Directory would
// count them as wrong passwords and lock the account (AUTH-12).
var tokenPattern = regexp.MustCompile(`\b(pontoon(robot|token)|eyJ[\w-]{16}|` +
	`(gh[pousr]_|github_pat_|gl(pat|cbt|dt)-|dckr_[po]at_)[\w-]{16})`)

// directory holds the Authenticator's state for LDAP logins (Elsewhere.Directory).
type directory struct {
	// queue is separate from the bcrypt queue, so that a hanging LDAP server cannot block htpasswd logins.
	queue  *verifyQueue
	flight singleflight.Group
	// valid and invalid cache login results. Use does not extend them beyond Config.Remember, because the directory does
	// not announce password changes.
	valid      *ttlCache[boundPerson]
	invalid    *ttlCache[struct{}]
	recheckErr atomic.Pointer[error]
	// ungrouped and held are the fields of the last recheckRound, while most accounts are lost. Only Recheck uses them.
	ungrouped, held map[string]bool
	// accepted maps credentials that the directory accepted recently to their entry's ID. It never authenticates a login.
	accepted *ttlCache[string]
	// unshared counts failed binds while the replicated count cannot be used. absent counts failed logins of names that
	// have no LDAP entry.
	unshared, absent *localFailures
}

// boundPerson is the result of a successful bind.
type boundPerson struct {
	Person
	// generation is that of the account at the time of the bind.
	generation uint64
	// unrecorded is Identity.Unrecorded. Groups is set only if it is true.
	unrecorded bool
}

func (d *directory) open(c Config) {
	d.queue = newVerifyQueue(2*maxBinds, c.Wait)
	d.valid = newTTLCache[boundPerson](c.Remember, maxCached)
	d.invalid = newTTLCache[struct{}](c.Remember, maxCached)
	d.accepted, d.unshared, d.absent = newTTLCache[string](acceptedTTL, maxCached), newLocalFailures(), newLocalFailures()
}

// foldName maps the spellings that an LDAP server treats as one name to one string, so that they share its rate limits.
func foldName(username string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsNumber(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, norm.NFKD.String(username))
}

func (a *Authenticator) byDirectory(r *http.Request, username, password string) (*login, error) {
	p, err := a.verifyInDirectory(r, username, password)
	name := cmp.Or(p.Name, username)
	return &login{personID: p.ID, Identity: policy.Identity{
		Name: name, Subject: policy.KindUser + name, Method: policy.SourceLDAP, Source: policy.SourceLDAP,
		Unrecorded: p.unrecorded, Groups: p.Groups,
	}}, err
}

// verifyInDirectory verifies a password against the LDAP directory, with the same throttling as for htpasswd.
func (a *Authenticator) verifyInDirectory(r *http.Request, username, password string) (boundPerson, error) {
	d, c := &a.directory, a.users.credential(username, password)
	if password == "" || !validUser(username) || tokenPattern.MatchString(password) || d.invalid.has(c) {
		return boundPerson{}, ErrWrongLogin
	}
	at, cached := newAttempt(r, a.network(r), foldName(username), c, len(password) >= longPassword), d.valid.has(c)
	in, err := a.users.throttle.admit(at, cached)
	if err != nil {
		return boundPerson{}, err
	}
	p, cached := d.valid.get(c)
	if !cached || !a.hasAccount(p) {
		// Concurrent logins share the result, so the first one's cancellation must not end the bind.
		found, err, _ := d.flight.Do(string(c[:]), func() (any, error) {
			return a.bind(context.WithoutCancel(r.Context()), in, bindRequest{username, password, a.network(r), c})
		})
		if err != nil {
			return boundPerson{}, err
		}
		p = found.(boundPerson)
	}
	a.users.throttle.refund(at)
	return p, nil
}

// hasAccount reports whether a cached login still matches its account, which a rename or an admin may have changed.
func (a *Authenticator) hasAccount(p boundPerson) (has bool) {
	_ = a.viewLocal(func(v *meta.View) error { // bind reports an unreadable state
		row := v.Access().Account(policy.KindUser + p.Name)
		has = (p.unrecorded || row.GetId() == p.ID) && row.GetGeneration() == p.generation
		return nil
	})
	return has
}

// respells reports whether the entry that was found for a name has that name in another case. If the names differ further, the
// entry has several names.
func (p Person) respells(name string) bool { return p.Name != name && strings.EqualFold(p.Name, name) }

// knownName returns the name of a person's account while the entry still has it, so that an additional name is no rename.
func (a *Authenticator) knownName(ctx context.Context, p Person) (string, error) {
	var holder string
	err := a.viewLocal(func(v *meta.View) (err error) {
		holder, err = v.Access().Holder(accountOf(policy.SourceLDAP, p))
		return err
	})
	name := strings.TrimPrefix(holder, policy.KindUser)
	if name == "" || strings.EqualFold(name, p.Name) {
		return p.Name, err
	}
	switch found, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name); {
	case errors.Is(err, ErrUnavailable):
		return p.Name, providerError(err)
	case err == nil && found.ID == p.ID:
		return name, nil
	}
	return p.Name, nil
}

// DirectoryAccount returns the account that the LDAP directory has for a name now. The error is KIND_UNKNOWN if no entry has exactly
// that name. The node must have a directory.
func (a *Authenticator) DirectoryAccount(ctx context.Context, name string) (*metav1.Account, error) {
	p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name)
	switch {
	case errors.Is(err, ErrUnavailable):
		return nil, providerError(err)
	case err != nil:
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%v", err)
	case p.respells(name):
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "the directory spells the name %s", p.Name)
	}
	return accountOf(policy.SourceLDAP, p), nil
}

// RenamedEntry returns the present name of the LDAP entry with an ID. It returns "" if the entry still has the given name, or if it
// is gone or locked. The node must have a directory.
func (a *Authenticator) RenamedEntry(ctx context.Context, name, id string) (string, error) {
	p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name)
	if err == nil && p.ID == id {
		return "", nil
	}
	p, err = a.cfg.Elsewhere.lookupID(ctx, id)
	switch {
	case errors.Is(err, ErrUnavailable):
		return "", providerError(err)
	case strings.EqualFold(p.Name, name):
		return "", nil
	}
	return p.Name, nil
}

// bind authenticates against the LDAP directory and records account changes in the metadata.
func (a *Authenticator) bind(ctx context.Context, in lane, req bindRequest) (p boundPerson, err error) {
	_, busy := a.directory.queue.run(in, func() bool {
		p.Person, err = a.limitedLogin(ctx, req)
		return err == nil || errors.Is(err, ErrUnavailable)
	})
	switch {
	case busy != nil:
		return p, busy
	case errors.Is(err, ErrUnavailable):
		return p, providerError(err)
	case errors.As(err, new(*meta.Error)): // the password was not tried
		return p, err
	case err != nil:
		a.directory.invalid.add(req.credential, struct{}{})
		return p, ErrWrongLogin
	}
	if p.Name, err = a.knownName(ctx, p.Person); err != nil {
		return p, err
	}
	note, needsWrite := &metav1.NoteAccount{Subject: policy.KindUser + p.Name, Account: accountOf(policy.SourceLDAP, p.Person)}, false
	command := noting(note)
	err = cmp.Or(a.checkAccount(p.Name, note.GetAccount()), a.viewLocal(func(v *meta.View) (err error) {
		previous := v.Access().Account(note.GetSubject())
		if err := checkStableID(previous, p.Person); err != nil {
			return providerError(err)
		}
		p.Groups, p.generation, needsWrite = nil, previous.GetGeneration(), !meta.SameAccount(previous, note.GetAccount())
		if needsWrite && a.cfg.Standby { // accept the logins that the primary site would accept
			isUnused := func(group string) bool { return !v.Access().Rules().Names(policy.KindGroup + group) }
			p.unrecorded, p.Groups = true, slices.DeleteFunc(slices.Clone(note.GetAccount().GetGroups()), isUnused)
			_, err = v.Try(command)
		}
		return err
	}))
	if err == nil && needsWrite && !p.unrecorded {
		err = a.propose(ctx, command)
	}
	if err == nil {
		a.directory.valid.add(req.credential, p)
	}
	return p, err
}
