package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"unicode"

	"golang.org/x/sync/singleflight"
	"golang.org/x/text/unicode/norm"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxBinds is how many logins ask the directory at once.
const maxBinds = 8

// likeToken is what a client may send that holds a token for the wrong registry, a part of one, or one with the quotes of jq.
// Active Directory would count it as a wrong password, and lock the account (AUTH-12).
var likeToken = regexp.MustCompile(`\b(pontoon(robot|token)|eyJ[\w-]{16}|(gh[pousr]_|github_pat_|gl(pat|cbt|dt)-|dckr_[po]at_)[\w-]{16})`)

// directory is what the door keeps of Elsewhere.Directory.
type directory struct {
	// judge is not that of hashes, which a directory that hangs must not hold up.
	judge  *judge
	flight singleflight.Group
	// right and wrong are forgotten after Config.Remember however often they are used: nobody tells of a new password.
	right *memory[Person]
	wrong *memory[struct{}]
	doubt atomic.Pointer[error]
	// accepted maps the credentials that the directory accepted recently to the id of their entry. It logs nobody in.
	accepted *memory[string]
	// unshared counts failed binds while the ledger cannot, and absent counts failed logins of names that have no entry.
	unshared, absent *localFailures
}

func (d *directory) open(c Config) {
	d.judge, d.right, d.wrong = newJudge(2*maxBinds, c.Wait), newMemory[Person](c.Remember, maxRemembered), newMemory[struct{}](c.Remember, maxRemembered)
	d.accepted, d.unshared, d.absent = newMemory[string](acceptedTTL, maxRemembered), newLocalFailures(), newLocalFailures()
}

// folded is the same for the spellings that a directory takes for one name, so that they share its brakes.
func folded(typed string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsNumber(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, norm.NFKD.String(typed))
}

func (a *Authenticator) byDirectory(r *http.Request, typed, password string) (*login, error) {
	p, err := a.prove(r, typed, password)
	a.counted(resultOf(err))
	name := cmp.Or(p.Name, typed)
	return &login{person: p.ID, Identity: policy.Identity{
		Name: name, Subject: policy.KindUser + name, Method: policy.SourceLDAP, Source: policy.SourceLDAP,
	}}, err
}

// prove goes through the same brakes as a password of the file.
func (a *Authenticator) prove(r *http.Request, typed, password string) (Person, error) {
	d, c := &a.directory, a.users.credential(typed, password)
	if password == "" || !validUser(typed) || likeToken.MatchString(password) || d.wrong.has(c) {
		return Person{}, ErrWrongLogin
	}
	at, remembered := newAttempt(r, a.network(r), folded(typed), c, len(password) >= longPassword), d.right.has(c)
	in, err := a.users.brakes.enter(at, remembered)
	if err != nil {
		return Person{}, err
	}
	p, remembered := d.right.get(c)
	if !remembered {
		// The answer is for all who bring the same, so it does not end with the first of them.
		found, err, _ := d.flight.Do(string(c[:]), func() (any, error) {
			return a.bind(context.WithoutCancel(r.Context()), in, bindRequest{typed, password, a.network(r), c})
		})
		if err != nil {
			return Person{}, err
		}
		p = found.(Person)
	}
	a.users.brakes.acquit(at)
	return p, nil
}

// bind asks the directory, and tells the ledger what is new.
func (a *Authenticator) bind(ctx context.Context, in lane, req bindRequest) (p Person, err error) {
	_, busy := a.directory.judge.run(in, func() bool {
		p, err = a.limitedLogin(ctx, req)
		return err == nil || errors.Is(err, ErrUnavailable)
	})
	switch {
	case busy != nil:
		return p, busy
	case errors.Is(err, ErrUnavailable):
		return p, refusalOf(err)
	case errors.As(err, new(*meta.Error)): // the password was not tried
		return p, err
	case err != nil:
		a.directory.wrong.add(req.credential, struct{}{})
		return p, ErrWrongLogin
	}
	note, known := &metav1.NoteAccount{Subject: policy.KindUser + p.Name, Account: accountOf(policy.SourceLDAP, p)}, false
	err = cmp.Or(a.acceptable(p.Name, note.GetAccount()), a.local(func(v *meta.View) error {
		was := v.Access().Account(note.GetSubject())
		if err := identified(was, p); err != nil {
			return refusalOf(err)
		}
		known = meta.SameAccount(was, note.GetAccount())
		return nil
	}))
	if err == nil && !known {
		err = a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: note}})
	}
	if p.Groups = nil; err == nil { // the account has them
		a.directory.right.add(req.credential, p)
	}
	return p, err
}
