package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func roleField(key string) formField {
	f := formField{Name: "role", Key: key, Kind: "select", ChoiceKey: "act.role."}
	for _, role := range policy.Roles() {
		f.Choices = append(f.Choices, role.Name)
	}
	return f
}

func spanField(name string, choices ...string) formField {
	return formField{Name: name, Key: name, Kind: "select", Choices: choices, ChoiceKey: "act.span."}
}

func lifetimeField() formField {
	return spanField("lifetime", "168h", "720h", "2160h", "8760h", "never")
}

// parseSpan parses the value of a spanField. The API uses 0 for "never" and "now", and nil for "same as before".
func parseSpan(choice string) (*durationpb.Duration, error) {
	switch choice {
	case "same", "":
		return nil, nil
	case "never", "now":
		return durationpb.New(0), nil
	}
	n, ok := units.ParseDuration(choice)
	if !ok {
		return nil, badRequest("act.bad.span")
	}
	return durationpb.New(time.Duration(n)), nil
}

// lastSecret returns the newest of a subject's secrets, or nil.
func lastSecret(secrets []*adminv1.Secret) *adminv1.Secret {
	if len(secrets) == 0 {
		return nil
	}
	return secrets[len(secrets)-1]
}

// secretTable lists a subject's secrets, newest first.
type secretTable struct {
	Rows []*adminv1.Secret
	// Tokens is true for personal tokens, which have a description and limits, and can be revoked here.
	Tokens bool
}

func secretTableOf(secrets []*adminv1.Secret) secretTable {
	rows := slices.Clone(secrets)
	slices.Reverse(rows)
	return secretTable{Rows: rows}
}

// showSecret renders a new secret directly in the response to the POST, because a redirect would have to store it. The
// suggested command prompts for the secret, which keeps it out of the shell history.
func (c *Console) showSecret(v *visit, issued *adminv1.IssuedSecret) error {
	_, name, _ := strings.Cut(issued.GetSubject(), ":")
	host, _ := c.registry(v)
	back := "/ui/tokens"
	if strings.HasPrefix(issued.GetSubject(), policy.KindRobot) {
		back = link("/ui/robots/secrets", "name", name)
	}
	return v.render("action_secret", struct {
		*adminv1.IssuedSecret
		Name, LoginCommand, BackURL string
	}{issued, name, "docker login " + suggest.ShellWord(host) + " -u " + suggest.ShellWord(name), back})
}

// ownTokens returns the visitor's personal tokens, oldest first.
func (c *Console) ownTokens(v *visit) ([]*adminv1.Secret, error) {
	user, ok := strings.CutPrefix(v.user.Subject, policy.KindUser)
	switch {
	case ok:
	case v.user.CanLogIn:
		return nil, newConsoleError(http.StatusUnauthorized, "problem.advice.login")
	default:
		return nil, newConsoleError(http.StatusNotFound, "act.tokens.nologin")
	}
	list, err := invoke(v, c.api.Access.ListTokens, &adminv1.ListTokensRequest{User: user})
	return list.GetTokens(), err
}

func (c *Console) showTokens(v *visit) error {
	return c.renderTokens(v, url.Values{"role": {"viewer"}, "lifetime": {"2160h"}}, nil)
}

func (c *Console) renderTokens(v *visit, form url.Values, cause error) error {
	tokens, err := c.ownTokens(v)
	if err != nil {
		return err
	}
	p := struct {
		Table     secretTable
		NewestID  string
		CanCreate bool
		Fields    formFields
		Problem   *problem
	}{
		secretTableOf(tokens), lastSecret(tokens).GetId(), v.user.CanCreateTokens,
		filled(form, formField{Name: "description", Key: "description", Required: true}, roleField("token_role"),
			formField{Name: "repositories", Key: "token_repositories"}, lifetimeField()),
		v.problem(cause),
	}
	p.Table.Tokens = true
	return v.renderAs(statusOfForm(p.Problem), "action_tokens", p)
}

// createToken does nothing if a newer token exists than the page showed. Otherwise reloading the secret's page would
// create another.
func (c *Console) createToken(v *visit) error {
	if err := c.expandProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderTokens(v, v.r.PostForm, err)
	}
	lifetime, err := parseSpan(v.form("lifetime"))
	if err != nil {
		return err
	}
	res, err := invoke(v, c.api.Access.CreateToken, &adminv1.CreateTokenRequest{
		Description: v.form("description"), Role: v.form("role"), Repositories: splitList(v.form("repositories")), Lifetime: lifetime,
		Newest: new(v.form("seen")),
	})
	if hasCode(err, connect.CodeAborted) {
		return v.redirectWith("/ui/tokens", notice{Tone: warn, Key: "act.token.made"})
	}
	if isRejection(err) {
		return c.renderTokens(v, v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	return c.showSecret(v, res.GetIssued())
}

// withToken calls then with the visitor's token that has the ID, if it exists and is not revoked.
func (c *Console) withToken(v *visit, id string, then func(*adminv1.Secret) error) error {
	tokens, err := c.ownTokens(v)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(tokens, func(s *adminv1.Secret) bool { return s.GetId() == id && s.GetState() != "revoked" })
	if i < 0 {
		return v.redirectWith("/ui/tokens", notice{Tone: info, Key: "act.token.gone"})
	}
	return then(tokens[i])
}

func (c *Console) showRevocation(v *visit) error {
	return c.withToken(v, v.query("id"), func(token *adminv1.Secret) error { return v.render("action_tokens_revoke", token) })
}

func (c *Console) revokeToken(v *visit) error {
	return c.withToken(v, v.form("id"), func(token *adminv1.Secret) error {
		req := &adminv1.RevokeSecretRequest{Subject: token.GetSubject(), Id: token.GetId()}
		if _, err := invoke(v, c.api.Access.RevokeSecret, req); err != nil {
			return err
		}
		return v.redirectWith("/ui/tokens", notice{Tone: good, Key: "act.token.revoked", Args: []string{token.GetId()}})
	})
}
