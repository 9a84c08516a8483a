package producttest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func userExecutors(executors executorTable) {
	links, factors := passwordLinks{}, secondFactors{}
	executors["create-user"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.users().CreateUser(ctx, &adminv1.CreateUserRequest{Name: c.Name, LinkLifetime: c.ttl()})
		return links.keep(c, res.GetLink(), err)
	}
	executors["reset-password"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.users().ResetPassword(ctx, &adminv1.ResetPasswordRequest{Name: c.Name, LinkLifetime: c.ttl()})
		return links.keep(c, res.GetLink(), err)
	}
	executors["import-user"] = func(ctx context.Context, c *call) ([]string, error) {
		file, err := os.ReadFile(filepath.Join(c.site.Dir, "..", "htpasswd"))
		if err != nil {
			return nil, err
		}
		line := regexp.MustCompile("(?m)^" + c.Name + ":.*").Find(file) // another hash for the name would be a takeover
		return done(c.users().ImportUsers(ctx, &adminv1.ImportUsersRequest{Htpasswd: line}))
	}
	executors["remove-second-factor"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.users().UpdateUser(ctx, &adminv1.UpdateUserRequest{Name: c.Name, RemoveSecondFactor: true}))
	}
	executors["delete-user"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.access().ForgetUser(ctx, &adminv1.ForgetUserRequest{Subject: "user:" + c.Name}))
	}
	executors["open-link"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.postForm(ctx, "/ui/login/password", "", url.Values{"link": {links.secret(c)}}))
	}
	executors["use-link"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.postForm(ctx, "/auth/password", "", url.Values{"token": {links.secret(c)}, "new_password": {passwordOf(c.NewPassword)}}))
	}
	executors["use-password"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(checkStatus(c.site.Login(c.Name, passwordOf(c.Password)).Request(ctx, http.MethodGet, "/auth/token", nil, nil)))
	}
	executors["create-user-token"] = func(ctx context.Context, c *call) ([]string, error) {
		c.client = c.site.Login(c.Name, passwordOf(c.Password))
		return executors["create-token"](ctx, c)
	}
	executors["change-password"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(factors.postWithProof(ctx, c, "/auth/password", url.Values{"new_password": {passwordOf(c.NewPassword)}}))
	}
	executors["log-in"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := factors.postWithProof(ctx, c, "/auth/login", url.Values{})
		if err != nil {
			return nil, err
		}
		var session struct{ Password string }
		err = json.Unmarshal(res.Body, &session)
		return c.keepSecret(ctx, &adminv1.IssuedSecret{Subject: "user:" + c.Name, Secret: session.Password}, err)
	}
	executors["enroll"] = factors.enroll
}

func (c *call) users() adminv1connect.UserServiceClient {
	return site.API(c.client, adminv1connect.NewUserServiceClient)
}

func passwordOf(name string) string {
	if name == model.FilePassword {
		return site.Password
	}
	return "walnut ferry orbit " + name
}

// postForm submits a form with an optional cookie. A redirect is no error.
func (c *call) postForm(ctx context.Context, path, cookie string, form url.Values) (site.Response, error) {
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {cookie}}
	res, err := c.client.Request(ctx, http.MethodPost, path, header, []byte(form.Encode()))
	if res.Status == http.StatusSeeOther {
		return res, err
	}
	if alert := regexp.MustCompile(`(?s)role="alert".*?</div>`).Find(res.Body); alert != nil { // keeps failure messages short
		res.Body = alert
	}
	return checkStatus(res, err)
}

// passwordLinks has the secrets of links, by the names of the user and the link.
type passwordLinks map[[2]string]string

func (l passwordLinks) keep(c *call, link *adminv1.IssuedLink, err error) ([]string, error) {
	if err == nil {
		_, l[[2]string{c.Name, c.From}], _ = strings.Cut(link.GetUrl(), "#")
	}
	return nil, err
}

func (l passwordLinks) secret(c *call) string { return cmp.Or(l[[2]string{c.Name, c.From}], "none") }

// secondFactors has each user's last second factor.
type secondFactors map[string]secondFactor

type secondFactor struct {
	key, used string
	recovery  []string // unused
}

// postWithProof adds the operation's name, password and code to a form, and submits it.
func (all secondFactors) postWithProof(ctx context.Context, c *call, path string, form url.Values) (site.Response, error) {
	f := all[c.Name]
	switch {
	case c.Mode == "totp":
		code, err := totp.GenerateCode(f.key, time.Now())
		if err != nil {
			return site.Response{}, err
		}
		f.used = code
	case c.Mode == "recovery" && len(f.recovery) > 0:
		f.used, f.recovery = f.recovery[0], f.recovery[1:]
	}
	form.Set("username", c.Name)
	form.Set("password", passwordOf(c.Password))
	if c.Mode != "" {
		form.Set("code", f.used)
	}
	res, err := c.postForm(ctx, path, "", form)
	if err == nil {
		all[c.Name] = f
	}
	return res, err
}

// enroll submits the forms of the console.
func (all secondFactors) enroll(ctx context.Context, c *call) ([]string, error) {
	password := passwordOf(c.Password)
	res, err := c.postForm(ctx, "/ui/login", "", url.Values{"user": {c.Name}, "password": {password}})
	if err != nil {
		return nil, err
	}
	if res.Status != http.StatusSeeOther {
		return nil, connect.NewError(connect.CodePermissionDenied, errors.New("the console asks for a code"))
	}
	session, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";")
	res, err = c.postForm(ctx, "/ui/account/totp", session, url.Values{"form": {"begin-totp"}, "current": {password}})
	if err != nil {
		return nil, err
	}
	key := strings.ReplaceAll(attributeOf(res, "data-copy"), " ", "")
	code, err := totp.GenerateCode(key, time.Now())
	if err != nil {
		return nil, err
	}
	res, err = c.postForm(ctx, "/ui/login/enroll", session, url.Values{"ticket": {attributeOf(res, `name="ticket" value`)}, "code": {code}})
	all[c.Name] = secondFactor{key: key, used: code, recovery: strings.Fields(attributeOf(res, "data-copy"))}
	return nil, err
}

// attributeOf returns the value of a page's first attribute with the name, or "".
func attributeOf(page site.Response, name string) string {
	return html.UnescapeString(string(regexp.MustCompile(name + `="([^"]*)"|$`).FindSubmatch(page.Body)[1]))
}
