package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// accessFixture is the admin API with access rules. Tests call it in JSON, as the socket or as a remote user.
type accessFixture struct {
	*fixture
	t        *testing.T
	services http.Handler
	auditLog fakeAuditLog
	ids      map[string]policy.Identity
	// placeholders replaces $digest with the manifest of pay/api:old, and $token with the ID of the limited token.
	placeholders *strings.Replacer
}

// Authorize returns the identity that the request's Who header names.
func (f *accessFixture) Authorize(r *http.Request, _ ...policy.Access) (policy.Identity, error) {
	return f.ids[r.Header.Get("Who")], nil
}

// Examine implements Doctor, and finds no problems.
func (*accessFixture) Examine(context.Context, *adminv1.ExamineRequest) (*adminv1.ExamineResponse, error) {
	return &adminv1.ExamineResponse{}, nil
}

const fixtureRules = `
	{'name':'root','who':['user:root'],'role':'admin','repositories':['**']},
	{'name':'audit','who':['user:auditor'],'role':'auditor','repositories':['**']},
	{'name':'lead','who':['user:lead'],'role':'admin','repositories':['pay/**']},
	{'name':'clerk','who':['user:clerk'],'role':'auditor','repositories':['pay/**']},
	{'name':'dev','who':['group:pay'],'role':'developer','repositories':['pay/**']},
	{'name':'ci','who':['robot:ci'],'role':'maintainer','repositories':['pay/**'],'tags':['dev-*']},
	{'name':'hidden','who':['group:hidden','robot:hidden'],'role':'viewer','repositories':['hidden/**']}`

func newAccessFixture(t *testing.T) *accessFixture {
	t.Helper()
	f := &accessFixture{fixture: newSnapshotFixture(t), t: t, placeholders: strings.NewReplacer(), ids: map[string]policy.Identity{
		"anonymous": {Subject: policy.Anonymous}, "nameless": {}, "robot": {Subject: "robot:ci", Method: "robot"},
		"bearer": {Subject: "user:root", Method: "htpasswd", Scopes: []policy.Access{}},
	}}
	for _, user := range fixtureUsers() {
		f.ids[user] = policy.Identity{Name: "user:" + user, Subject: "user:" + user, Method: "htpasswd"}
	}
	f.serve(func(*Config) {})
	f.put(t, "hidden/app", "h", nil, "", "old")
	f.put(t, "pay/api", "v", nil, "", "v1")
	d := f.put(t, "pay/api", "o", nil, "", "old")
	f.want("socket", "ApplyPolicy", `{'endInitial':true,'sections':['groups','rules'],'policy':{
		'groups':[{'name':'pay','members':['user:dev']},{'name':'hidden','members':['user:auditor']}],'rules':[`+fixtureRules+`]}}`, "'applied':true")
	token := f.secret("root", "CreateToken", `{'role':'viewer','repositories':['pay/**']}`)
	f.ids["token"] = policy.Identity{Subject: "user:root", Method: "personal", Secret: token.ID, Issued: token.GetCreated().GetIndex()}
	f.placeholders = strings.NewReplacer("$digest", d.String(), "$token", token.ID)
	return f
}

func fixtureUsers() []string { return []string{"auditor", "clerk", "dev", "lead", "root"} }

func (f *accessFixture) serve(change func(*Config)) {
	c := Config{Ledger: f.ledger, Members: fixedStatus{}, Membership: &f.membership, Trust: &f.membership, Collector: &f.gc, Backups: &f.backups, Users: fixtureUsers}
	c.Doctor, c.Audit = f, &f.auditLog
	c.Stores = fakeStores{f.ledger}
	c.Adopter = idleAdopter{}
	c.NewJoinToken = func() (string, error) { return "token", nil }
	c.Remotes = fakeRemotes{}
	c.Mirrors = noMirrors{}
	c.LocalUsers = plainUsers{}
	c.Identities = listedDirectory{}
	c.Packages, c.Providers = noPackages{}, emptyDirectory{}
	c.Store = func(context.Context, *metav1.Blob) (io.ReadCloser, error) { return nil, os.ErrNotExist }
	c.Storage, c.Protection = idleStorage{}, idleStorage{}
	c.Signatures = &Signatures{Check: func(*metav1.Signer) error { return nil }}
	c.Notifier, c.Applied = fakeNotifier{}, f.ledger.State().Wait
	change(&c)
	var err error
	if f.services, err = New(c); err != nil {
		f.t.Fatal(err)
	}
}

// protoMethods returns the methods of all services in the .proto files, by name.
var protoMethods = sync.OnceValue(func() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("pontoon.admin.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			list := f.Services().Get(i).Methods()
			for j := range list.Len() {
				all[string(list.Get(j).Name())] = list.Get(j)
			}
		}
		return true
	})
	return all
})

func procedure(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}

// rowOf returns the row of the method with the given name.
func rowOf(name string) method { return methods[procedure(protoMethods()[name])] }

// call makes a call. The request and the response are JSON with ' in place of ".
func (f *accessFixture) call(who, method, body string) string {
	m, kind := protoMethods()[method], "application/json"
	if body = strings.ReplaceAll(f.placeholders.Replace(cmp.Or(body, "{}")), "'", `"`); m.IsStreamingServer() {
		body, kind = string([]byte{0, 0, 0, byte(len(body) >> 8), byte(len(body))})+body, "application/connect+json"
	}
	ctx, h := f.t.Context(), Remote(f.services, f)
	if who == "socket" {
		ctx, h = withIdentity(ctx, policy.Identity{Name: "operator", Method: "socket"}), f.services
	}
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, procedure(m), strings.NewReader(body)), httptest.NewRecorder()
	r.Header = http.Header{"Content-Type": {kind}, "Who": {who}}
	h.ServeHTTP(w, r)
	if compact := new(bytes.Buffer); json.Compact(compact, w.Body.Bytes()) == nil {
		w.Body = compact
	}
	return strings.ReplaceAll(w.Body.String(), `"`, "'")
}

// want makes a call whose response must contain each text, and none of those that start with "!". An error is expected
// only if its code is one of the texts.
func (f *accessFixture) want(who, method, body string, texts ...string) string {
	f.t.Helper()
	got := f.call(who, method, body)
	if code := codeIn(got); code != "" && !slices.Contains(texts, code) {
		f.t.Fatalf("%s by %s: %s", method, who, got)
	}
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(got, bare) == absent {
			f.t.Errorf("%s by %s: expected %s in %s", method, who, text, got)
		}
	}
	return got
}

func codeIn(response string) string { return valueIn(response, "code") }

func valueIn(response, key string) string {
	_, rest, _ := strings.Cut(response, "'"+key+"':'")
	value, _, _ := strings.Cut(rest, "'")
	return value
}

// secret makes a call that issues a secret, and returns the stored row of that secret.
func (f *accessFixture) secret(who, method, body string) meta.SecretItem {
	f.t.Helper()
	got := f.want(who, method, body)
	_, sum, _ := policy.ParseSecret(valueIn(got, "secret"))
	s := meta.SecretItem{Subject: valueIn(got, "subject"), ID: meta.SecretID(sum)}
	err := f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		s.Secret, err = v.Access().Secret(s.Subject, s.ID)
		return err
	})
	if err != nil || s.Secret == nil {
		f.t.Fatalf("%s has no row: %v", got, err)
	}
	return s
}

// permissionCase is a line of a file in testdata/permissions: methods, a request, and the users who may send it.
type permissionCase struct{ methods, body, who string }

// readPermissionCases returns the lines of all files in testdata/permissions.
func readPermissionCases(t *testing.T) (cases []permissionCase) {
	t.Helper()
	files, err := filepath.Glob("testdata/permissions/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no permission files: %v", err)
	}
	syntax := regexp.MustCompile(`^([A-Za-z ]+?) (\{.*\})? ?=>(.*)$`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(string(text), "\n") {
			if m := syntax.FindStringSubmatch(line); m != nil {
				cases = append(cases, permissionCase{m[1], m[2], m[3]})
			} else if line != "" && line[0] != '#' {
				t.Fatalf("%s: expected METHODS {REQUEST} => USERS, got %q", file, line)
			}
		}
	}
	return cases
}

func TestEachMethodHasARowAndAPermissionCase(t *testing.T) {
	var tried []string
	for _, line := range readPermissionCases(t) {
		tried = append(tried, strings.Fields(line.methods)...)
	}
	for name, m := range protoMethods() {
		if _, ok := methods[procedure(m)]; !ok || !slices.Contains(tried, name) {
			t.Errorf("%s needs a row in rights.go, and a line in a file in testdata/permissions", name)
		}
	}
	if len(methods) != len(protoMethods()) {
		t.Errorf("%d lines for %d methods", len(methods), len(protoMethods()))
	}
}

func TestEachMethodIsAuthorized(t *testing.T) {
	for _, who := range strings.Fields("socket root auditor lead clerk dev token robot anonymous nameless bearer") {
		f := newAccessFixture(t)
		f.backups.err = meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_UNSPECIFIED, "nobody is here to finish a backup")
		for _, line := range readPermissionCases(t) {
			want := []string{"permission_denied"}
			switch {
			case who == "socket" || slices.Contains(strings.Fields(line.who), who):
				want = []string{"", "not_found", "invalid_argument", "aborted"}
			case who == "anonymous" || who == "nameless" || who == "bearer":
				want = []string{"unauthenticated"}
			}
			for method := range strings.FieldsSeq(line.methods) {
				if got := f.call(who, method, line.body); strings.HasPrefix(got, "404 ") {
					t.Fatalf("the service of %s is missing from newServices in rights.go", method)
				} else if !slices.Contains(want, codeIn(got)) {
					t.Errorf("%s %s by %s: got %s, expected one of %q", method, line.body, who, got, want)
				}
			}
		}
	}
}

// hookedLedger calls a function for each View, and before each command.
type hookedLedger struct {
	meta.Ledger
	view    func(*meta.View)
	propose func()
}

func (l hookedLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return l.Ledger.View(ctx, read, func(v *meta.View) error {
		if l.view != nil {
			l.view(v)
		}
		return fn(v)
	})
}

func (l hookedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.propose != nil {
		l.propose()
	}
	return l.Ledger.Propose(ctx, c)
}

func TestRemoteCallsFailForDisabledUserOrStaleState(t *testing.T) {
	f := newAccessFixture(t)
	each := func(code string) {
		for _, line := range readPermissionCases(t) {
			for _, method := range strings.Fields(line.methods) {
				if rowOf(method).scope != scopeSocket {
					f.want("root", method, line.body, code)
				}
			}
		}
	}
	f.want("root", "DisableSubject", "{'subject':'user:root'}", "locked yourself out")
	each("unauthenticated")
	f.want("socket", "DisableSubject", "{'subject':'user:root','enable':true}")
	f.serve(func(c *Config) { c.Ledger = hookedLedger{Ledger: c.Ledger, view: (*meta.View).MarkStale} })
	each("unavailable")
	f.want("socket", "ListRepositories", "", "pay/api")
}

func TestUnauthenticatedRequestBodyIsNotRead(t *testing.T) {
	f, body, w := newAccessFixture(t), strings.NewReader("{}"), httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, procedure(protoMethods()["ApplyPolicy"]), body)
	r.Header.Set("Content-Type", "application/json")
	Remote(f.services, f).ServeHTTP(w, r)
	if w.Code != http.StatusUnauthorized || body.Len() != 2 || !strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic ") {
		t.Errorf("got %d and %v, with %d bytes left", w.Code, w.Header(), body.Len())
	}
}

func TestEnvelopeHasCallerAndAddress(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "FinalizeUpgrade", "")
	if by := f.membership.by; by.GetActor().GetSubject() != "user:root" || by.GetClientAddress() != "192.0.2.1:1234" {
		t.Error(by)
	}
}

func TestListVerbsRequiresPermissionOnTheWholePattern(t *testing.T) {
	f := newAccessFixture(t)
	f.want("lead", "ListVerbs", "{'repositories':'pay/**'}", "'delete'", "'administer'")
	f.want("lead", "ListVerbs", "{}", "'administer'")
	f.want("lead", "ListVerbs", "{'repositories':'**'}", "!list")
	f.want("token", "ListVerbs", "{'repositories':'pay/api'}", "'pull'", "!push")
	f.serve(func(c *Config) { c.NoDelete = true })
	f.want("lead", "ListVerbs", "{'repositories':'pay/**'}", "!delete", "'push'")
}
