package producttest

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	previewsAgree  model.Invariant = "the console has the warnings of the CLI"
	limitsAreNamed model.Invariant = "a change that covers only some names or logins says so"
)

// consolePage returns a page of the console as the operator sees it.
func (c claimCall) consolePage(ctx context.Context, path string) (string, error) {
	browser := c.as(model.Anonymous, c.Site, "")
	res, err := browser.postForm(ctx, "/ui/login", "", url.Values{"user": {site.Admin}, "password": {site.Password}})
	if err != nil {
		return "", err
	}
	session, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";")
	res, err = checkStatus(browser.client.Request(ctx, http.MethodGet, path, http.Header{"Cookie": {session}}, nil))
	return string(res.Body), err
}

// comparePreviews previews the removal of the cache in the CLI and in the console.
func (c claimCall) comparePreviews(ctx context.Context) error {
	out, err := c.command(ctx, "cache delete hub --dry-run")
	page, pageErr := c.consolePage(ctx, "/ui/admin/caches/remove?name=hub/**")
	if err := errors.Join(err, pageErr); err != nil {
		return err
	}
	_, warnings, _ := strings.Cut(strings.ToLower(out), "evicted")
	for _, warning := range strings.Split(warnings, "; ")[1:] {
		warning, _, _ = strings.Cut(warning, "\n")
		c.check(previewsAgree, strings.Contains(strings.ToLower(page), warning), "the console lacks %q", warning)
	}
	return nil
}

// protectLibrary protects Tag in the project library, which also lists the names without a slash. It then moves that tag in Repo.
func (c claimCall) protectLibrary(ctx context.Context) error {
	err := c.sendAs(ctx, model.Operator, model.Op{Kind: "create-project", Project: "library"})
	if err := errors.Join(err, c.pushArtifact(ctx, c.Tag, artifactOf("a"))); err != nil {
		return err
	}
	protection := &metav1.Protection{Name: "releases", Repositories: []string{"library/**"}, Tags: []string{c.Tag}, Move: []string{"nobody"}}
	res, err := c.projects().SetProjectProtection(ctx, &adminv1.SetProjectProtectionRequest{Project: "library", Protection: protection})
	if err != nil {
		return err
	}
	moved := c.pushArtifact(ctx, c.Tag, artifactOf("b")) == nil
	c.check(limitsAreNamed, !moved || strings.Contains(res.String(), "slash"), "the tag has moved after %v", res)
	return nil
}

// tokenServerSettings configure a token server with the keys of the OIDC provider.
var tokenServerSettings = map[string]string{
	"auth.token.realm": "https://tokens.test", "auth.token.service": "registry", "auth.token.issuer": "tokens",
	"auth.token.jwks": "$dir/../jwks.json",
}

// reviewLogins previews the offboarding of the user Name, who can still get tokens from a token server afterwards.
func (c claimCall) reviewLogins(ctx context.Context) error {
	res, err := c.offboarding().Offboard(ctx, &adminv1.OffboardRequest{
		Subject: "user:" + c.Name, Action: adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE, DryRun: true,
	})
	if err == nil {
		c.check(limitsAreNamed, strings.Contains(res.String(), "auth.token"), "the warnings are %q", res.GetWarnings())
	}
	return err
}
