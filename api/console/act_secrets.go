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

// spanIn reads the choice of a spanField. Calls take 0 for never and for now, and none for the same as before.
func spanIn(choice string) (*durationpb.Duration, error) {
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

// lastSecret is the newest of a subject's secrets, or nil.
func lastSecret(secrets []*adminv1.Secret) *adminv1.Secret {
	if len(secrets) == 0 {
		return nil
	}
	return secrets[len(secrets)-1]
}

// secretTable lists a subject's secrets, the newest first.
type secretTable struct {
	Rows []*adminv1.Secret
	// Tokens have a description and a limit, and can be revoked here.
	Tokens bool
}

func secretTableOf(secrets []*adminv1.Secret) secretTable {
	rows := slices.Clone(secrets)
	slices.Reverse(rows)
	return secretTable{Rows: rows}
}

// showSecret answers the POST that made a secret: a redirect would have to keep it somewhere. The commands ask for it, so that
// it stays out of the history of shells.
func (c *Console) showSecret(v *visit, issued *adminv1.IssuedSecret) error {
	_, name, _ := strings.Cut(issued.GetSubject(), ":")
	host, _ := c.registry(v)
	back := "/ui/tokens"
	if strings.HasPrefix(issued.GetSubject(), policy.KindRobot) {
		back = link("/ui/robots/secrets", "name", name)
	}
	return v.render("act-secret", struct {
		*adminv1.IssuedSecret
		Name, Login, Back string
	}{issued, name, "docker login " + suggest.ShellWord(host) + " -u " + suggest.ShellWord(name), back})
}

// ownTokens are the visitor's, the oldest first.
func (c *Console) ownTokens(v *visit) ([]*adminv1.Secret, error) {
	user, ok := strings.CutPrefix(v.who.Subject, policy.KindUser)
	switch {
	case ok:
	case v.who.CanLogIn:
		return nil, refuse(http.StatusUnauthorized, "problem.advice.login")
	default:
		return nil, refuse(http.StatusNotFound, "act.tokens.nologin")
	}
	list, err := ask(v, c.calls.Access.ListTokens, &adminv1.ListTokensRequest{User: user})
	return list.GetTokens(), err
}

func (c *Console) showTokens(v *visit) error {
	return c.renderTokens(v, url.Values{"role": {"viewer"}, "lifetime": {"2160h"}}, nil)
}

func (c *Console) renderTokens(v *visit, form url.Values, why error) error {
	tokens, err := c.ownTokens(v)
	if err != nil {
		return err
	}
	p := struct {
		Table   secretTable
		Seen    string
		Makes   bool
		Fields  formFields
		Problem *problem
	}{
		secretTableOf(tokens), lastSecret(tokens).GetId(), v.who.MakesTokens,
		filled(form, formField{Name: "description", Key: "description", Required: true}, roleField("token_role"),
			formField{Name: "repositories", Key: "token_repositories"}, lifetimeField()),
		v.problem(why),
	}
	p.Table.Tokens = true
	return v.renderAs(statusOfForm(p.Problem), "act-tokens", p)
}

// createToken does nothing if there is a newer token than the page has shown: reloading a secret's page would make another.
func (c *Console) createToken(v *visit) error {
	if err := c.spellProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderTokens(v, v.r.PostForm, err)
	}
	lifetime, err := spanIn(v.form("lifetime"))
	if err != nil {
		return err
	}
	res, err := ask(v, c.calls.Access.CreateToken, &adminv1.CreateTokenRequest{
		Description: v.form("description"), Role: v.form("role"), Repositories: listIn(v.form("repositories")), Lifetime: lifetime,
		Newest: new(v.form("seen")),
	})
	if answered(err, connect.CodeAborted) {
		return v.done("/ui/tokens", notice{Tone: warn, Key: "act.token.made"})
	}
	if refused(err) {
		return c.renderTokens(v, v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	return c.showSecret(v, res.GetIssued())
}

// withToken calls then with the visitor's token of an id, if that is there and not revoked.
func (c *Console) withToken(v *visit, id string, then func(*adminv1.Secret) error) error {
	tokens, err := c.ownTokens(v)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(tokens, func(s *adminv1.Secret) bool { return s.GetId() == id && s.GetState() != "revoked" })
	if i < 0 {
		return v.done("/ui/tokens", notice{Tone: info, Key: "act.token.gone"})
	}
	return then(tokens[i])
}

func (c *Console) showRevocation(v *visit) error {
	return c.withToken(v, v.query("id"), func(token *adminv1.Secret) error { return v.render("act-token-revoke", token) })
}

func (c *Console) revokeToken(v *visit) error {
	return c.withToken(v, v.form("id"), func(token *adminv1.Secret) error {
		if _, err := ask(v, c.calls.Access.RevokeSecret, &adminv1.RevokeSecretRequest{Subject: token.GetSubject(), Id: token.GetId()}); err != nil {
			return err
		}
		return v.done("/ui/tokens", notice{Tone: good, Key: "act.token.revoked", Args: []string{token.GetId()}})
	})
}
