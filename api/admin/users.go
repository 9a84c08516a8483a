package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// LocalUsers creates and inspects the credentials of local users.
type LocalUsers interface {
	// CheckNewUser returns an error if a name is invalid, or belongs to the htpasswd file or the LDAP directory.
	CheckNewUser(ctx context.Context, name string) error
	// NewLink returns a link for choosing a password, and its row. A lifetime of 0 selects the default.
	NewLink(name string, lifetime time.Duration) (url string, link *metav1.PasswordLink, err error)
	// NewPassword validates, hashes and encrypts a password.
	NewPassword(name, password string) (*metav1.Password, error)
	// ReadHtpasswd returns the users of a file with encrypted hashes, and its unusable lines. nil selects this node's file.
	ReadHtpasswd(ctx context.Context, file []byte) (users []*metav1.ImportedUser, problems []string, err error)
	// ConvertCredential validates and encrypts one credential of a request. old is its row, or nil. KIND_INVALID rejects only that one.
	ConvertCredential(
		ctx context.Context, req *adminv1.ImportCredentialsRequest, from *adminv1.HarborCredential, old *metav1.Credential,
	) (*metav1.CredentialChange, error)
	// RequiresTOTP reports whether a user must have a second factor.
	RequiresTOTP(access meta.Access, subject string) bool
	// CanDecrypt reports whether this node has the cluster secret that encrypted a value.
	CanDecrypt(sealed []byte) bool
}

var errNoLogins = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET,
	"this node has no logins of its own: set `auth: local` in the configuration of every node, and restart the nodes")

// userService implements UserService.
type userService struct {
	ledger meta.Ledger
	local  LocalUsers
	// disabled is Config.LocalLoginsDisabled.
	disabled bool
}

// view is like viewAsCaller, but also fails if the cluster cannot have local users.
func (s userService) view(ctx context.Context, fn func(callerView) error) error {
	if s.local == nil {
		return errNoLogins
	}
	return viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) error {
		if err := v.Access().LocalUsers(); err != nil {
			return err
		}
		return fn(v)
	})
}

// newCredential is either a password, or a link together with the form that the caller gets.
type newCredential struct {
	password *metav1.Password
	link     *metav1.PasswordLink
	issued   *adminv1.IssuedLink
}

func (s userService) issue(ctx context.Context, name string, password *string, lifetime *durationpb.Duration) (c newCredential, err error) {
	id, _ := identityOf(ctx)
	switch {
	case password == nil:
		c.issued = &adminv1.IssuedLink{}
		c.issued.Url, c.link, err = s.local.NewLink(name, lifetime.AsDuration())
		c.issued.Expires = timestampOf(c.link.GetExpires())
	case lifetime != nil:
		err = invalidField(metav1.Noun_NOUN_SECRET, "link_lifetime", "cannot be combined with a password")
	case id.Subject != "": // Apply checks this too, but hashing is expensive
		err = meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET,
			"a password can be set only on the admin socket of a node: pass on a link instead")
	default:
		c.password, err = s.local.NewPassword(name, *password)
	}
	return c, err
}

func (s userService) CreateUser(ctx context.Context, req *adminv1.CreateUserRequest) (*adminv1.CreateUserResponse, error) {
	subject, out := policy.KindUser+req.GetName(), &adminv1.CreateUserResponse{}
	err := s.view(ctx, func(v callerView) error {
		out.Warnings = v.inheritanceWarnings(subject)
		if err := checkSubject(subject); err != nil {
			return err
		}
		return v.Access().EachUser(func(other string, _ *metav1.User) bool {
			if strings.EqualFold(other, subject) {
				out.Warnings = append(out.Warnings, other+" is a different user, because names are case-sensitive")
			}
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	if err := s.local.CheckNewUser(ctx, req.GetName()); err != nil {
		return nil, err
	}
	c, err := s.issue(ctx, req.GetName(), req.Password, req.GetLinkLifetime())
	if err != nil {
		return nil, err
	}
	create := &metav1.CreateUser{Subject: subject, FullName: req.GetFullName(), Email: req.GetEmail(), Link: c.link, Password: c.password}
	if _, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_CreateUser{CreateUser: create}}); err != nil {
		return nil, err
	}
	out.Link, out.Warnings = c.issued, append(out.Warnings, s.loginWarnings(ctx, subject)...)
	return out, nil
}

// inheritanceWarnings describes the permissions that a new user gets from existing rules.
func (v callerView) inheritanceWarnings(subject string) (out []string) {
	if v.rules().Names(subject) {
		out = append(out, "the new user gets the roles that access rules or projects already give to "+subject)
	}
	return append(out, v.localRuleWarnings()...)
}

// localRuleWarnings describes the rules that apply to every local user.
func (v callerView) localRuleWarnings() (out []string) {
	if hasInitial(v.rules()) {
		out = append(out, "the rule initial lets every local user pull, push and delete everywhere: "+
			"remove it with `pontoon access apply FILE --remove-rule initial`")
	}
	rules := namesOf(v.rules().Policy().GetRules(), func(r *metav1.Rule) bool {
		return r.GetName() != policy.InitialName && slices.Contains(r.GetWho(), policy.Htpasswd)
	})
	if len(rules) > 0 {
		out = append(out, "the rules for "+policy.Htpasswd+" also apply to local users: "+joinFirst(rules))
	}
	return out
}

// loginWarnings describes what would prevent a login with the right password. It is called after a change, so it ignores an
// error: the caller must still get the link.
func (s userService) loginWarnings(ctx context.Context, subject string) (out []string) {
	if s.disabled {
		out = append(out, "local users cannot log in at this node until you remove the setting auth.local.disabled and restart it")
	}
	_ = s.view(ctx, func(v callerView) error {
		name := suggest.ShellWord(strings.TrimPrefix(subject, policy.KindUser))
		disabled, err := v.Access().Disabled()
		if disabled[subject] != nil {
			out = append(out, subject+" is disabled: run `pontoon user enable "+name+"`")
		}
		switch describeLocalUser(v.Access(), s.local, subject).GetSecondFactor() {
		case factorRequired:
			out = append(out, subject+" must enroll a second factor before the next login")
		case undecryptable:
			out = append(out, "the second factor of "+subject+" cannot be decrypted, so only recovery codes work: "+
				"remove it with `pontoon user update "+name+" --remove-totp`")
		}
		return err
	})
	return out
}

func (s userService) UpdateUser(ctx context.Context, req *adminv1.UpdateUserRequest) (*adminv1.UpdateUserResponse, error) {
	subject := policy.KindUser + req.GetName()
	if err := s.checkExists(ctx, subject); err != nil {
		return nil, err
	}
	update := &metav1.UpdateUser{Subject: subject, FullName: req.FullName, Email: req.Email, RemoveTotp: req.GetRemoveSecondFactor()}
	if _, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_UpdateUser{UpdateUser: update}}); err != nil {
		return nil, err
	}
	return &adminv1.UpdateUserResponse{Warnings: s.loginWarnings(ctx, subject)}, nil
}

func (s userService) ResetPassword(ctx context.Context, req *adminv1.ResetPasswordRequest) (*adminv1.ResetPasswordResponse, error) {
	subject := policy.KindUser + req.GetName()
	if err := s.checkExists(ctx, subject); err != nil {
		return nil, err
	}
	c, err := s.issue(ctx, req.GetName(), req.Password, req.GetLinkLifetime())
	if err != nil {
		return nil, err
	}
	update := &metav1.UpdateUser{Subject: subject, Link: c.link, Password: c.password}
	if _, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_UpdateUser{UpdateUser: update}}); err != nil {
		return nil, err
	}
	return &adminv1.ResetPasswordResponse{Link: c.issued, Warnings: s.loginWarnings(ctx, subject)}, nil
}

// checkExists returns an error with advice unless subject is a local user.
func (s userService) checkExists(ctx context.Context, subject string) error {
	return s.view(ctx, func(v callerView) error {
		if err := checkSubject(subject); err != nil || v.Access().User(subject) != nil {
			return err
		}
		var advice string
		if account := v.Access().Account(subject); account != nil {
			advice = "change the account in " + account.GetSource()
		}
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s is not a local user: %s", subject,
			cmp.Or(advice, "see `pontoon user list`. `pontoon user import` turns htpasswd users into local users"))
	})
}
