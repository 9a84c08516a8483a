package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestDevelopersSeeOnlyTheirOwnDenialsOnEveryNode sends denied requests to one node, and lists them on another.
func TestDevelopersSeeOnlyTheirOwnDenialsOnEveryNode(t *testing.T) {
	t.Parallel()
	options := harness.Options{NoBalancer: true, ExtraYAML: "console: {enabled: true}\n", Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann", "dan")
	leader, others := g.Roles()
	ann, dan, ctx := harness.User("ann"), harness.User("dan"), t.Context()
	as := func(authorization string) *harness.Client {
		return harness.NewClient(others[0].URL()).WithAuth(authorization)
	}
	g.MustApplyRules(`rules:
  - {name: root, who: ["user:ann"], role: admin, repositories: ["**"]}
  - {name: dev, who: ["user:dan"], role: developer, repositories: ["team/**", "full/**"]}
protect: [{name: releases, repositories: ["team/**"], tags: ["fixed"], move: nobody}]
`)
	for _, repository := range []string{"secret/app", "team/app", "full/app"} {
		harness.Must(t, harness.PushSmall(ctx, as(ann.BasicAuth()), repository, "fixed"))
	}
	leader.MustCLI("quota", "update", "full", "--tags", "1")
	leader.ApplyPolicy(fmt.Sprintf("signers: [{name: release, key: %q}]\nrequire: [{name: signed, repositories: team/**, tags: v*, signed_by: release}]\n",
		harness.NewSigner(t).PublicKeyFile))

	client := as(as("").Bearer(t, dan, "secret/app", "secret/absent", "team/app", "full/app"))
	for _, repository := range []string{"secret/app", "secret/absent"} {
		for _, layer := range []string{"a", "b"} {
			harness.Must(t, client.Check(ctx, http.StatusForbidden, http.MethodHead, "/v2/"+repository+"/blobs/"+harness.DigestOf([]byte(layer))))
		}
	}
	_, moved := harness.PushLayers(ctx, client, "team/app", "fixed", "other", []byte("layer"))
	if slices.Contains([]error{moved, harness.PushSmall(ctx, client, "full/app", "second"), harness.PushSmall(ctx, client, "team/app", "v1")}, nil) {
		t.Fatal("a push was accepted")
	}
	wrong := harness.Account{Name: "dan", Password: "wrong"}
	harness.Must(t, as(wrong.BasicAuth()).Check(ctx, http.StatusUnauthorized, http.MethodGet, harness.TokenPath))

	list := func(account harness.Account) (lines []string, reasons map[string]string) {
		t.Helper()
		res, err := harness.NewClientFrom(harness.ListedIP, others[1].URL()).WithAuth(account.BasicAuth()).Expect(ctx, http.StatusOK, http.MethodPost,
			"/pontoon.admin.v1.DenialService/ListDenials", http.Header{"Content-Type": {"application/json"}}, []byte("{}"))
		harness.Must(t, err)
		var out struct {
			Denials []struct{ Operation, Repository, Reference, Cause, Count, Reason string }
		}
		harness.Must(t, json.Unmarshal(res.Body, &out))
		reasons = map[string]string{}
		for _, d := range out.Denials {
			lines = append(lines, fmt.Sprintf("%s %s:%s %s %s", d.Operation, d.Repository, d.Reference, d.Cause, d.Count))
			reasons[d.Repository] = strings.ReplaceAll(d.Reason, d.Repository, "NAME")
		}
		return lines, reasons
	}
	want := []string{
		"login : login 1", "push team/app:v1 policy 1", "push full/app:second quota 1", "push team/app:fixed immutable 1",
		"check secret/absent: permission 2", "check secret/app: permission 2",
	}
	harness.Eventually(t, 10*time.Second, "the denials to be listed", func() error { // a node records a request after its response
		if got, _ := list(dan); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, expected %q", got, want)
		}
		return nil
	})
	if _, reasons := list(dan); reasons["secret/app"] != reasons["secret/absent"] || !strings.Contains(reasons["secret/app"], "no rule allows it") {
		t.Errorf("got the reasons %q, expected the same for a private and an absent repository", reasons)
	}
	limited := leader.IssueCredential("dan", "token", "create", "--user", "dan", "--role", "viewer", "--repositories", "team/**")
	for _, account := range []harness.Account{ann, limited} {
		if got, _ := list(account); len(got) > 0 {
			t.Errorf("%s with the secret %q sees %q", account.Name, account.ID, got)
		}
	}

	console := harness.NewConsoleClient(t)
	console.WaitForPage(leader.URL()+"/ui/login", harness.LoginForm(dan), "Log out")
	console.WaitForPage(leader.URL()+"/ui/denials", nil, "Ask an admin of the project for a role")
	others[0].Proc.Kill()
	console.WaitForPage(leader.URL()+"/ui/denials", nil, "1 node did not respond")
}
