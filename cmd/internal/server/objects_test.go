package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// objectFixture serves ObjectService with the real webhooks, remotes, mirrors and signers. Its users are root and other, who are
// registry-wide admins, and lead, who is an admin of team/**. Every secret in a test contains hunter.
type objectFixture struct {
	*signtest.Registry
	t      *testing.T
	server *httptest.Server
	// user makes the calls, and removed is missing from the htpasswd file.
	user, removed string
	// login replaces user if it has a subject.
	login policy.Identity
}

func (f *objectFixture) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	if f.login.Subject != "" {
		return f.login, nil
	}
	return policy.Identity{Name: "user:" + f.user, Subject: "user:" + f.user, Method: "htpasswd"}, nil
}

func newObjectFixture(t *testing.T) *objectFixture {
	f := &objectFixture{Registry: signtest.NewRegistry(t), t: t, user: "root"}
	f.Do(`apply_policy {sections: "rules" end_initial: true policy {
		rules {name: "lead" who: "user:lead" role: "admin" repositories: "team/**"}
		rules {name: "root" who: ["user:root", "user:other"] role: "admin" repositories: "**"}}}`)
	keys, err := trust.New([]string{trust.GenerateSecret()}, "a", nil)
	signtest.Must(t, err)
	dialer := egress.New(egress.Config{
		Allow:   []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")},
		Resolve: func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("no such host") },
	})
	log, hasUser := slog.New(slog.DiscardHandler), func(name string) bool { return name != f.removed }
	notifier := notify.New(notify.Config{Ledger: f.Solo, Keys: keys, Log: log, Dialer: dialer, HasUser: hasUser, Own: func() string { return "https://registry.test" }})
	handler, err := admin.New(admin.Config{
		Ledger: f.Solo, Members: struct{ admin.Members }{}, Membership: struct{ admin.Membership }{}, Trust: membership{},
		Collector: struct{ admin.Collector }{}, Backups: struct{ admin.Backups }{}, Lifecycle: adminLifecycle(nil),
		Notifier: notifier, Remotes: remotes.New(remotes.Config{Ledger: f.Solo, Keys: keys, Log: log, Dialer: dialer}),
		Mirrors: mirror.New(mirror.Config{HasUser: hasUser}), Signatures: &admin.Signatures{Check: signature.Check}, Fingerprint: keys.Fingerprint,
	})
	signtest.Must(t, err)
	f.server = httptest.NewServer(admin.Remote(handler, f))
	t.Cleanup(f.server.Close)
	return f
}

func (f *objectFixture) client() adminv1connect.ObjectServiceClient {
	return adminv1connect.NewObjectServiceClient(f.server.Client(), f.server.URL)
}

func (f *objectFixture) try(request string) (*adminv1.ApplyObjectsResponse, error) {
	f.t.Helper()
	req := &adminv1.ApplyObjectsRequest{}
	signtest.Must(f.t, prototext.Unmarshal([]byte(request), req))
	res, err := f.client().ApplyObjects(f.t.Context(), req)
	f.hidesSecrets(res, err)
	return res, err
}

func (f *objectFixture) hidesSecrets(shown ...any) {
	f.t.Helper()
	if text := fmt.Sprint(shown...); strings.Contains(text, "hunter") || strings.Contains(text, "PRIVATE KEY-") {
		f.t.Errorf("a secret is shown in %s", text)
	}
}

// apply applies a request, and then checks that repeating it changes nothing. It returns the first changes, as "NAME ACTION FIELDS".
func (f *objectFixture) apply(request string) string {
	f.t.Helper()
	res, err := f.try(request)
	signtest.Must(f.t, err)
	if again, err := f.try(request); err != nil || len(again.GetChanges()) > 0 {
		f.t.Errorf("the second apply returns %v, %v", again, err)
	}
	var changes []string
	for _, c := range res.GetChanges() {
		changes = append(changes, fmt.Sprint(c.GetObject().GetName(), " ", strings.TrimPrefix(c.GetAction().String(), "OBJECT_ACTION_"), " ", c.GetFields()))
	}
	return strings.Join(changes, ", ")
}

func (f *objectFixture) wantChanges(request, want string) {
	f.t.Helper()
	if got := f.apply(request); got != want {
		f.t.Errorf("got %q, expected %q", got, want)
	}
}

// wantProblem checks that a request is rejected for a field, and changes nothing.
func (f *objectFixture) wantProblem(request, field, message string) {
	f.t.Helper()
	before := f.list()
	_, err := f.try(request)
	problems := &adminv1.ObjectProblems{}
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, detail := range coded.Details() {
			if value, _ := detail.Value(); value != nil && detail.Type() == string(proto.MessageName(problems)) {
				proto.Merge(problems, value)
			}
		}
	}
	if p := cmp.Or(problems.GetProblems()...); p.GetField() != field || !strings.Contains(p.GetMessage(), message) || !proto.Equal(before, f.list()) {
		f.t.Errorf("%s\ngot %v (%v), expected %s: %s", request, problems, err, field, message)
	}
	f.hidesSecrets(problems)
}

func (f *objectFixture) list() *adminv1.ListObjectsResponse {
	f.t.Helper()
	res, err := f.client().ListObjects(f.t.Context(), &adminv1.ListObjectsRequest{})
	signtest.Must(f.t, err)
	f.hidesSecrets(res)
	return res
}

func (f *objectFixture) view(fn func(*meta.View)) {
	signtest.Must(f.t, f.View(f.t.Context(), meta.Read{}, func(v *meta.View) error { fn(v); return nil }))
}

// clientPair returns a client certificate and its key, quoted.
func clientPair(t *testing.T) (certificate, key string) {
	k := signtest.NewKey(t)
	der, err := x509.MarshalPKCS8PrivateKey(k.PrivateKey)
	signtest.Must(t, err)
	leaf := signtest.NewAuthority(t).Certify(k, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	return strconv.Quote(signtest.PEM(leaf)), strconv.Quote(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
}

func TestSettingsWithEveryOptionAreAppliedOnceAndListedUnchanged(t *testing.T) {
	certificate, key := clientPair(t)
	request := fmt.Sprintf(`
		objects {name: "team/dr" mirror {paused: true rule {repositories: "team/app/**" remote: "team/far" tags: "v*" except_tags: "*-rc" events: true
			schedule: "@daily" overwrite: OVERWRITE_NEVER deletes: true bytes_per_second: 4096 requests_per_second: 2.5}}}
		objects {name: "hub/**" cache {remote: "hub" upstream: "/library/" allow: "library/*" namespaces: "Docker.IO" stale {seconds: 60} keep {}
			size: 5000000 min_age {seconds: 9} keep_removed_tags: true}}
		objects {name: "hub" remote {url: "Docker.io/" user: "me" password {value: "hunter1"} shared: true requests_per_second: 3 bytes_per_second: 4096}}
		objects {name: "team/far" remote {url: "far.test" ca: "comment\n" %[1]s client_certificate: %[2]s %[1]s}}
		objects {name: "aws" remote {url: "123456789012.dkr.ecr.eu-west-1.amazonaws.com" ecr: true aws_role: "arn:aws:iam::123456789012:role/r"
			aws_external_id {value: "hunter2"} password {value: ""}}}
		objects {name: "team/ci" webhook {url {value: "https://ci.test/hunter3"} secret {value: "hunter4"} headers {value: "b: hunter5\r\n\r\nA:hunter6\r\n"}
			actions: "tag" format: "distribution" tags: "v*" except_tags: "*-rc" timeout {seconds: 30} all_pushes: true}}
		objects {name: "all" webhook {url {value: "https://all.test/hunter7"} secret {value: ""} headers {value: "\n"} timeout {}}}
		objects {name: "*" quota {bytes: 9000000}} objects {name: "team" quota {bytes: 1 tags: 2 held: 3 unnamed: 4}} objects {name: "free" quota {}}
		objects {name: "*" retention_schedule {schedule: "@daily"}} objects {name: "team" retention_schedule {approve_above: 50}}
		objects {name: "keep" retention_rule {rule {repositories: "**" tags: "v*" keep_always: true}}}
		objects {name: "team/keep" retention_rule {rule {tags: "*" except_tags: "x" keep_newest: 3 count_images: true delete_after: 0 delete_replaced: 5}}}
		objects {name: "team/filed" retention_rule {registry_file: true rule {repositories: "team/a" tags: "*" keep_pulled: 7}}}
		objects {name: "release" signer {key {pem: %[3]q}}} objects {name: "team/release" signer {repositories: "team/a" key {pem: %[3]q}}}
		objects {name: "signed" signature_rule {repositories: "prod/**" signers: "release" refuse_pulls: true}}
		objects {name: "team/signed" signature_rule {tags: "v*" signers: "release" all: true}}
		objects {name: "sound" vulnerability_rule {repositories: "**" severity: SEVERITY_HIGH deny_project_exemptions: true}}
		objects {name: "team/sound" vulnerability_rule {severity: SEVERITY_LOW ignore_unfixed: true grace_days: 3 deny_unscanned: true}}`,
		certificate, key, strings.ReplaceAll(signtest.NewKey(t).PEM(), "\n", "\r\n"))
	f := newObjectFixture(t)
	f.Image("team/app/api", "v1")
	if got := strings.Count(f.apply(request), "CREATE"); got != 21 {
		t.Errorf("created %d objects, expected 21", got)
	}
	listed := f.list().GetObjects()
	text := strings.Join(strings.Fields(fmt.Sprint(listed)), " ")
	for _, want := range []string{
		`url:"https://registry-1.docker.io"`, `upstream:"library"`, `namespaces:"docker.io" fresh:{seconds:30} stale:{seconds:60} keep:{}`, `aws_region:"eu-west-1"`,
		`remote_repositories:"team/app/**"`, `paused:true`, `hint:"https://ci.test"`, `actions:"tag.delete"`, `timeout:{seconds:30} all_pushes:true`,
		`registry_file:true`, `delete_after:0`, `client_key:{stored:true fingerprint:`, `headers:{stored:true fingerprint:`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the list lacks %s: %s", want, text)
		}
	}
	if res, err := f.client().ApplyObjects(t.Context(), &adminv1.ApplyObjectsRequest{Objects: listed, TakeOver: true, DryRun: true}); err != nil || strings.Contains(res.String(), "ACTION_UPDATE") {
		t.Errorf("applying the list returns %v, %v", res, err)
	}

	if got := strings.Count(f.apply(`prune: true objects {name: "free" quota {}}`), "DELETE"); got != 20 {
		t.Errorf("pruned %d objects", got)
	}
	f.view(func(v *meta.View) {
		if exists, err := v.Matches("team/app/api"); !exists || err != nil {
			t.Errorf("pruning deleted a repository: %v", err)
		}
		events, _, err := v.Events(meta.EventCursor{}, 1000)
		f.hidesSecrets(events, err)
	})
}

func TestChangedSecretsAreDetectedAndNeverMoveToAnotherHost(t *testing.T) {
	f := newObjectFixture(t)
	certificate, key := clientPair(t)
	otherCertificate, otherKey := clientPair(t)
	remote := func(url, rest string) string {
		return fmt.Sprintf(`objects {name: "far" remote {url: %q user: "me" %s}}`, url, rest)
	}
	pair := func(certificate, key string) string {
		return " client_certificate: " + certificate + " client_key {value: " + key + "}"
	}
	f.apply(remote("a.test", `password {value: "hunter1"}`+pair(certificate, key)))
	before := f.list()
	f.wantChanges(remote("a.test", "client_certificate: "+certificate), "")
	f.wantChanges(remote("a.test", `password {value: "hunter1"}`+pair(certificate, strings.ReplaceAll(key, `\n`, `\r\n`))), "")
	f.wantChanges(remote("a.test", `password {value: "hunter2"} client_certificate: `+certificate), "far UPDATE [password]")
	if proto.Equal(before, f.list()) {
		t.Error("the fingerprint has not changed")
	}
	f.wantProblem(remote("b.test", pair(certificate, key)), "password", "not reused")
	f.wantProblem(remote("b.test", `password {value: "hunter2"} client_certificate: `+certificate), "client_key", "not reused")
	f.wantProblem(remote("a.test", pair(certificate, otherKey)), "client_certificate", "does not belong")
	f.wantChanges(remote("a.test", pair(otherCertificate, otherKey)), "far UPDATE [client_certificate client_key]")
	f.wantChanges(`objects {name: "far" remote {url: "b.test"}}`, "far UPDATE [url user client_certificate]")
	if r := f.list().GetObjects(); strings.Contains(fmt.Sprint(r), "stored") {
		t.Errorf("a secret remains in %v", r)
	}

	received := make(chan http.Header, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { received <- r.Header }))
	defer receiver.Close()
	hook := func(rest string) string { return `objects {name: "hook" webhook {` + rest + `}}` }
	f.apply(hook(`url {value: "` + receiver.URL + `/hunter1"} secret {value: "hunter2"} headers {value: "A: hunter3\nB: 1"}`))
	f.wantChanges(hook(`headers {value: "b:1\na: hunter3\n"}`), "")
	f.wantChanges(hook(`headers {value: "A: hunter4"}`), "hook UPDATE [headers]")
	f.wantChanges(hook(`url {value: "`+receiver.URL+`/hunter5"} secret {value: ""}`), "hook UPDATE [url secret]")
	f.wantProblem(hook(`url {value: "https://elsewhere.test/hunter6"}`), "url", "also supply or remove the headers")
	_, err := adminv1connect.NewWebhookServiceClient(f.server.Client(), f.server.URL).TestWebhook(t.Context(), &adminv1.TestWebhookRequest{Name: "hook"})
	signtest.Must(t, err)
	if h := <-received; h.Get("A") != "hunter4" || h.Get("B") != "" {
		t.Errorf("the receiver got %v", h)
	}
}

func TestMirrorsAndWebhooksChangeInPlace(t *testing.T) {
	f := newObjectFixture(t)
	request := func(tags, url, paused string) string {
		return fmt.Sprintf(`source: "team/git" objects {name: "team/far" remote {url: "far.test"}} objects {name: "team/ci" webhook {tags: %q %s}}
			objects {name: "team/dr" mirror {%s rule {repositories: "team/**" remote: "team/far" events: true tags: %[1]q}}}`, tags, url, paused)
	}
	state := func() (cursors, creators string) {
		f.view(func(v *meta.View) {
			m, _ := v.Mirrors().Named("team/dr")
			w, _ := v.Webhooks().Named("team/ci")
			mirrorAt, _ := v.Mirrors().Cursor("team/dr")
			webhookAt, _ := v.Webhooks().Cursor("team/ci")
			cursors, creators = fmt.Sprint(mirrorAt, webhookAt), m.GetMaker().GetSubject()+" "+w.GetMaker().GetSubject()
		})
		return cursors, creators
	}
	const url = `url {value: "https://ci.test/hunter1"}`
	f.user = "lead"
	f.apply(request("v*", url, ""))
	first, _ := state()
	f.Image("team/app", "pending")
	for _, step := range []struct{ user, removed, request, changes, creators string }{
		{"root", "", request("v*", url, ""), "", "user:lead user:lead"},
		{"root", "", request("v*", url, "paused: true"), "team/dr UPDATE [paused]", "user:lead user:lead"},
		{"root", "", request("v*", url, ""), "", "user:lead user:lead"},
		{"root", "", request("r*", "", "paused: false"), "team/dr UPDATE [rule paused], team/ci UPDATE [tags]", "user:root user:root"},
		{"other", "root", request("r*", "", ""), "team/dr UPDATE [creator]", "user:other user:root"},
		{"other", "root", request("r*", url, ""), "team/ci UPDATE [creator]", "user:other user:other"},
	} {
		f.user, f.removed = step.user, step.removed
		f.wantChanges(step.request, step.changes)
		if cursors, creators := state(); cursors != first || creators != step.creators {
			t.Errorf("after %q: got %s and %s, expected %s and %s", step.changes, cursors, creators, first, step.creators)
		}
	}
	f.wantProblem(strings.Replace(request("r*", "", ""), "events: true", "pull: true", 1), "rule.pull", "another name")
}

func TestRobotTakesOverTheObjectsOfAnEndedSignOn(t *testing.T) {
	const request = `objects {name: "team/far" remote {url: "far.test"}} objects {name: "team/ci" webhook {url {value: "https://ci.test"}}}
		objects {name: "team/dr" mirror {rule {repositories: "team/**" remote: "team/far" events: true}}}`
	f := newObjectFixture(t)
	f.Do(`apply_policy {revision: 1 sections: ["rules", "robots"] policy {robots {name: "git"}
		rules {name: "root" who: ["user:ann", "robot:git"] role: "admin" repositories: "**"}}}`)
	f.Do(`note_account {subject: "user:ann" account {source: "corp" id: "1"}}`)
	f.login = policy.Identity{Subject: "user:ann", Source: "corp", Method: policy.MethodOIDC}
	f.view(func(v *meta.View) { f.login.Issued = meta.LoginGeneration(v.Access().Account("user:ann")) })
	f.apply(request)
	f.login = policy.Identity{Subject: "robot:git", Method: "robot"}
	f.wantChanges(request, "team/dr UPDATE [creator], team/ci UPDATE [creator]")
}

func TestRulesOfOtherSourcesAndProjectsAreKept(t *testing.T) {
	f := newObjectFixture(t)
	rules := func(name string, n int) string {
		return fmt.Sprintf(`objects {name: %q retention_rule {rule {tags: "*" keep_newest: %d}}} objects {name: %[1]q vulnerability_rule {severity: SEVERITY_LOW grace_days: %[2]d}}`, name, n)
	}
	const filed = `objects {name: "team/filed" retention_rule {registry_file: true rule {tags: "*" keep_newest: %d}}} objects {name: "*" retention_schedule {schedule: "@daily"}}`
	f.apply(rules("team/root", 1) + rules("bank/root", 1) + fmt.Sprintf(filed, 1) + `objects {name: "hub" remote {url: "hub.test" shared: true}}`)
	f.user = "lead"
	f.apply("prune: true " + rules("team/lead", 1) + `objects {name: "team" retention_schedule {schedule: "@weekly"}} objects {name: "team/hub/**" cache {remote: "hub" allow: "**"}}`)
	f.wantProblem(rules("bank/lead", 1), "", "may not")
	f.wantProblem(`objects {name: "team" quota {}}`, "", "may not")
	f.wantProblem(`objects {name: "team/x" retention_rule {registry_file: true rule {tags: "*" keep_always: true}}}`, "registry_file", "registry-wide admin")
	if text := f.list().String(); strings.Contains(text, "bank") || strings.Contains(text, "hub.test") {
		t.Errorf("a project's admin sees %s", text)
	}
	f.user = "root"
	f.wantChanges("prune: true "+rules("bank/root", 2)+fmt.Sprintf(filed, 2),
		"bank/root UPDATE [rule], team/filed UPDATE [rule], team/root DELETE [], bank/root UPDATE [grace_days], team/root DELETE []")
	if text := f.list().String(); strings.Count(text, `"team/lead"`) != 2 || !strings.Contains(text, "@weekly") || !strings.Contains(text, "hub.test") {
		t.Errorf("the objects of the project's admin, or the remote that they use, are missing in %s", text)
	}
}

func TestInvalidSettingsAreReportedForTheirField(t *testing.T) {
	f := newObjectFixture(t)
	_, key := clientPair(t)
	f.apply(`objects {name: "team/far" remote {url: "far.test"}}`)
	for _, c := range [][3]string{
		{`name: "x" remote {url: "https://me:hunter1@far.test"}`, "url", "separately"},
		{`name: "x" remote {url: "far.test" user: "me"}`, "password", "required"},
		{`name: "x" remote {url: "far.test" password {stored: true} user: "me"}`, "password", "supply"},
		{`name: "x" remote {url: "far.test" ca: ` + key + `}`, "ca", "PEM"},
		{`name: "x" remote {url: "far.test" ecr: true}`, "ecr", "region"},
		{`name: "x" webhook {}`, "url", "https://"},
		{`name: "x" webhook {url {value: "ftp://a.test/hunter1"}}`, "url", "https://"},
		{`name: "x" webhook {url {value: "http://127.0.0.2/hunter1"}}`, "url", "blocked"},
		{`name: "x" webhook {url {value: "https://a.test"} headers {value: "hunter1"}}`, "headers", "Name: value"},
		{`name: "x" webhook {url {value: "https://a.test"} actions: "typo"}`, "actions", "typo"},
		{`name: "x" webhook {url {value: "https://a.test"} repositories: "team/**"}`, "name", "team/NAME"},
		{`name: "team/x" mirror {rule {repositories: "team/**" remote: "far"}}`, "rule.remote", "write team/far"},
		{`name: "team/x" mirror {rule {repositories: "team/**" remote: "team/far" schedule: "often"}}`, "rule.schedule", ""},
		{`name: "team/x" mirror {}`, "rule.repositories", ""},
		{`name: "hub" cache {remote: "far" allow: "**"}`, "name", "hub/**"},
		{`name: "hub/**" cache {remote: "gone" allow: "**"}`, "remote", "no remote"},
		{`name: "team/a" quota {}`, "name", "project"},
		{`name: "team" retention_schedule {schedule: "often"}`, "schedule", ""},
		{`name: "x" retention_rule {rule {repositories: "team/**" tags: "*" keep_always: true}}`, "name", "team/x"},
		{`name: "team/x" retention_rule {rule {repositories: "bank/**" tags: "*" keep_always: true}}`, "rule.repositories", "team/**"},
		{`name: "x" signer {key {pem: ` + key + `}}`, "", "private key"},
		{`name: "x" signer {key {pem: "junk"}}`, "key", "PEM"},
		{`name: "team/x" signature_rule {signers: "gone"}`, "signers", "team/gone"},
		{`name: "team/X" vulnerability_rule {severity: SEVERITY_LOW}`, "name", "lower-case"},
		{`name: "team/x" vulnerability_rule {}`, "severity", "critical"},
	} {
		f.wantProblem(`objects {name: "*" quota {tags: 1}} objects {`+c[0]+`}`, c[1], c[2])
	}
}
