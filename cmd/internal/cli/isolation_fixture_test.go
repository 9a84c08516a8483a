package cli

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// The registry of the isolation test has the projects shop and bank. Every name in a project that an outsider cannot guess
// contains the project's marker: till for shop, and vault for bank.
const (
	clusterAdmin, shopAdmin, shopAuditor, bankAdmin = "operator1", "till-admin", "till-auditor", "vault-admin"
	anonymousUser                                   = ""
	tenantPassword                                  = "password"
)

// tenant is a project with its state.
type tenant struct {
	project, marker, admin string
	// extra is a repository in the project "library", which both tenants share.
	extra string
	// digests are those of its manifests and blobs, and image is that of PROJECT/app:v1.
	digests []string
	image   string
}

// tenantRegistry is a complete node with a login, a console and a scanner.
type tenantRegistry struct {
	t             testing.TB
	url, upstream string
	methods       map[string]protoreflect.MethodDescriptor
}

// isolationScanner reports one vulnerability in a package that is named after the image.
const isolationScanner = `echo '{"scanner": {"name": "Own", "version": "1"}, "vulnerabilities": [{"id": "CVE-2024-3094",' \
	'"package": "'$PONTOON_SCAN_DIGEST'", "version": "1", "fix_version": "2", "severity": "Low"}]}'`

func newTenantRegistry(t testing.TB) *tenantRegistry {
	t.Helper()
	return newTenantRegistryWith(t, func(dir, config string) *testNode { return startNode(t, dir, config) })
}

func newTenantRegistryWith(t testing.TB, start func(dir, config string) *testNode) *tenantRegistry {
	t.Helper()
	// The other end of webhooks, remotes, mirrors and proxies: a registry without repositories.
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/" && r.Method != http.MethodPost {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(upstream.Close)
	g, dir := &tenantRegistry{t: t, upstream: upstream.URL, methods: map[string]protoreflect.MethodDescriptor{}}, socketDir(t)
	hash, err := bcrypt.GenerateFromPassword([]byte(tenantPassword), bcrypt.MinCost)
	g.must(err)
	users := fmt.Sprintf("%[2]s:%[1]s\n%[3]s:%[1]s\n%[4]s:%[1]s\n%[5]s:%[1]s\n", hash, clusterAdmin, shopAdmin, shopAuditor, bankAdmin)
	for name, content := range map[string]string{"users": users, "scanner": isolationScanner, "secret": strings.Repeat("s", 43)} {
		g.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	g.url = start(dir, fmt.Sprintf(`version: 0.1
log: {accesslog: {disabled: true}}
http: {addr: '127.0.0.1:0', debug: {addr: none}}
cluster: {datadir: %[1]s/data, secretfile: %[1]s/secret}
auth: {htpasswd: {path: %[1]s/users}}
admin: {allow: [127.0.0.0/8]}
egress: {allow: [127.0.0.1]}
console: {enabled: true}
harborapi: {enabled: true}
scan: {scanners: [{name: own, command: [sh, %[1]s/scanner]}]}
`, dir)).withTenantRules(t, dir).url(t)
	protoregistry.GlobalFiles.RangeFilesByPackage("pontoon.admin.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for methods, j := f.Services().Get(i).Methods(), 0; j < methods.Len(); j++ {
				g.methods[string(methods.Get(j).Name())] = methods.Get(j)
			}
		}
		return true
	})
	return g
}

// tenantRules has a rule and a protection that span both projects. Only bank has a repository without a slash.
const tenantRules = `
rules:
  - {name: cluster, who: ["user:operator1"], role: admin, repositories: ["**"]}
  - {name: till-admins, who: ["user:till-admin"], role: admin, repositories: ["shop/**", "library/**"]}
  - {name: till-auditors, who: ["user:till-auditor"], role: auditor, repositories: ["shop/**", "library/**"]}
  - {name: till-public, who: [anonymous], role: viewer, repositories: ["shop/**"]}
  - {name: till-open, who: [anonymous], role: maintainer, repositories: ["shop/open"]}
  - {name: vault-admins, who: ["group:vault-staff"], role: admin, repositories: ["bank/**", "vault-legacy"]}
  - {name: spanning-rule, who: ["user:operator1"], role: viewer, repositories: ["shop/**", "bank/vault-*"]}
groups:
  vault-staff: ["user:vault-admin"]
protect:
  - {name: spanning-protection, repositories: ["shop/**", "bank/vault-*"], tags: ["stable"], delete: ["user:operator1"]}
`

func (node *testNode) withTenantRules(t testing.TB, dir string) *testNode {
	t.Helper()
	path := filepath.Join(dir, "access.yml")
	if err := os.WriteFile(path, []byte(tenantRules), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := node.run(t.Context(), "access", "apply", path, "--end", "initial", "--yes"); err != nil {
		t.Fatal(err, out)
	}
	return node
}

func (reg *tenantRegistry) must(err error) {
	reg.t.Helper()
	if err != nil {
		reg.t.Fatal(err)
	}
}

func (reg *tenantRegistry) send(client *http.Client, user, method, path, contentType, body string) (status int, response string) {
	reg.t.Helper()
	req, err := http.NewRequestWithContext(reg.t.Context(), method, reg.url+path, strings.NewReader(body))
	reg.must(err)
	if req.Header.Set("Content-Type", contentType); user != anonymousUser {
		req.SetBasicAuth(user, tenantPassword)
	}
	res, err := client.Do(req)
	reg.must(err)
	defer func() { _ = res.Body.Close() }()
	content, err := io.ReadAll(res.Body)
	reg.must(err)
	return res.StatusCode, string(content)
}

// v2 sends a request that must succeed to the distribution API.
func (reg *tenantRegistry) v2(user, method, path, body string) {
	reg.t.Helper()
	if status, response := reg.send(http.DefaultClient, user, method, "/v2/"+path, ocispec.MediaTypeImageManifest, body); status >= 300 {
		reg.t.Fatalf("%s %s: %d %s", method, path, status, response)
	}
}

// call sends JSON, in which ' stands for ", to an admin method. It returns the response's messages, one on each line, and the
// error code, if any.
func (reg *tenantRegistry) call(user, method, request string) (response, code string) {
	reg.t.Helper()
	m := reg.methods[method]
	path, contentType, request := reg.encodeCall(method, request)
	status, body := reg.send(http.DefaultClient, user, http.MethodPost, path, contentType, request)
	last := body
	for response = body; m.IsStreamingServer() && status == http.StatusOK && body != ""; {
		end := 5 + binary.BigEndian.Uint32([]byte(body[1:5]))
		response = strings.TrimSuffix(response, body) + body[5:end] + "\n" + body[end:]
		last, body = body[5:end], body[end:]
	}
	var failure struct {
		Code  string
		Error struct{ Code string }
	}
	reg.must(json.Unmarshal([]byte(last), &failure))
	return response, cmp.Or(failure.Code, failure.Error.Code)
}

func (reg *tenantRegistry) encodeCall(method, request string) (path, contentType, body string) {
	m := reg.methods[method]
	path, body = fmt.Sprintf("/%s/%s", m.Parent().FullName(), method), strings.ReplaceAll(cmp.Or(request, "{}"), "'", `"`)
	if m.IsStreamingServer() {
		return path, "application/connect+json", string(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body)))) + body
	}
	return path, "application/json", body
}

// do makes a call that must succeed.
func (reg *tenantRegistry) do(user, method, request string) string {
	reg.t.Helper()
	response, code := reg.call(user, method, request)
	if code != "" {
		reg.t.Fatalf("%s %s: %s", method, request, response)
	}
	return response
}

// field returns a top-level member of the last message that has it, as JSON.
func (reg *tenantRegistry) field(response, name string) (value string) {
	reg.t.Helper()
	for line := range strings.Lines(response) {
		var members map[string]json.RawMessage
		reg.must(json.Unmarshal([]byte(line), &members))
		value = cmp.Or(string(members[name]), value)
	}
	return value
}

// baseLayer is in every image of both projects.
const baseLayer = "a base layer"

// push pushes an image with new content, which is a referrer if subject is not empty. It returns the manifest's digest.
func (reg *tenantRegistry) push(p *tenant, repository, tag, subject string) string {
	reg.t.Helper()
	blob := func(mediaType, content string) string {
		d := digest.FromString(content).String()
		if reg.v2(p.admin, http.MethodPost, repository+"/blobs/uploads/?digest="+d, content); content != baseLayer {
			p.digests = append(p.digests, d)
		}
		return fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d}`, mediaType, d, len(content))
	}
	if subject != "" {
		subject = fmt.Sprintf(`, "artifactType": "text/%s", "subject": {"mediaType": %q, "digest": %q, "size": 1}`, p.marker, ocispec.MediaTypeImageManifest, subject)
	}
	config := fmt.Sprintf(`{"os": "linux", "architecture": "amd64", "author": "%s %d"}`, p.marker, len(p.digests))
	manifest := fmt.Sprintf(`{"schemaVersion": 2, "mediaType": %q, "config": %s, "layers": [%s]%s}`, ocispec.MediaTypeImageManifest,
		blob(ocispec.MediaTypeImageConfig, config), blob(ocispec.MediaTypeImageLayer, baseLayer), subject)
	d := digest.FromString(manifest).String()
	reg.v2(p.admin, http.MethodPut, repository+"/manifests/"+cmp.Or(tag, d), manifest)
	p.digests = append(p.digests, d)
	return d
}

// expand fills in the placeholders of a request, which is written for shop.
func (reg *tenantRegistry) expand(p *tenant, request string) string {
	return strings.NewReplacer("shop", p.project, "$marker", p.marker, "$image", p.image, "$upstream", reg.upstream,
		"$tomorrow", time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339)).Replace(request)
}

// fill gives a project every kind of state, and waits for the scans and pull counts that follow.
func (reg *tenantRegistry) fill(p *tenant) {
	reg.t.Helper()
	admin, app := p.admin, p.project+"/app"
	do := func(user, method, request string) string {
		reg.t.Helper()
		return reg.do(user, method, reg.expand(p, request))
	}
	reg.push(p, app, "v1", "")
	p.image = reg.push(p, app, "v1", "")
	reg.push(p, app, "", p.image)
	for _, tag := range []string{p.marker + "-deleted", "old-" + p.marker, "spare"} {
		reg.push(p, app, tag, "")
	}
	for _, repository := range []string{p.extra, p.project + "/open", p.project + "/" + p.marker + "-frozen", p.project + "/" + p.marker + "-removed"} {
		reg.push(p, repository, "stable", "")
		reg.push(p, repository, "pinned", "")
	}
	reg.v2(admin, http.MethodGet, app+"/manifests/v1", "")
	waitFor(reg.t, "all images are scanned", func() bool {
		list := reg.do(admin, "ListVerdicts", "")
		return strings.Count(list, `"scanned"`) == strings.Count(list, `"tag"`)
	})

	reg.setRetention(admin, reg.expand(p, `{'name':'$marker-old','repositories':['shop/**'],'exceptRepositories':['bank/vault-*'],'tags':['old-*'],'deleteAfter':0}`))
	plan := do(admin, "PlanRetention", "{'repositories':'shop/**','onlyRemoved':true}")
	run := reg.field(reg.do(admin, "ApplyRetention", fmt.Sprintf("{'plan':%s,'verdicts':%s}", reg.field(plan, "summary"), reg.field(plan, "verdicts"))), "run")
	do(admin, "Restore", "{'run':"+run+"}")
	do(clusterAdmin, "SetQuota", "{'project':'shop','quota':{'bytes':1000000,'tags':100}}")
	for _, c := range [][2]string{
		{"RemoveTag", "{'repository':'shop/app','tag':'$marker-deleted'}"},
		{"RemoveTag", "{'repository':'shop/$marker-removed','tag':'pinned'}"},
		{"SetPin", "{'repository':'shop/open','reference':'pinned','name':'$marker-pin','ttl':'3600s'}"},
		{"SetFreeze", "{'repositories':'shop/$marker-frozen','reason':'$marker release','ttl':'3600s'}"},
		{"SetExemption", "{'exemption':{'name':'$marker-exemption','repositories':'shop/app','id':'CVE-2024-3094','digest':'$image','reason':'$marker','until':'$tomorrow'}}"},
		{"SetRevocation", "{'revocation':{'what':'image','id':'spare','repositories':'shop/app','reason':'$marker leak'}}"},
		{"CreateRobot", "{'name':'shop-ci','description':'$marker builds','role':'developer','repositories':['shop/$marker-*']}"},
		{"CreateToken", "{'description':'$marker laptop'}"},
		{"CreateWebhook", "{'name':'shop/hook','repositories':'shop/**','actions':['repository.restore'],'target':{'url':'$upstream/$marker'}}"},
		{"AddRemote", "{'name':'shop/remote','settings':{'url':'$upstream'}}"},
		{"CreateMirror", "{'name':'shop/mirror','paused':true,'rule':{'repositories':'shop/app','remote':'shop/remote','remoteRepositories':'$marker/app','events':true}}"},
		{"SetProxy", "{'proxy':{'repositories':'shop/hub/**','remote':'shop/remote','allow':['$marker/*']}}"},
		// Each project has had a robot of this name.
		{"CreateRobot", "{'name':'reused','role':'viewer','repositories':['shop/**']}"},
		{"RemoveRobot", "{'name':'reused'}"},
	} {
		do(admin, c[0], c[1])
	}
	do(clusterAdmin, "RemoveRepository", "{'name':'shop/$marker-removed'}")
	waitFor(reg.t, "all images are scanned", func() bool {
		return !strings.Contains(do(admin, "SearchImages", "{'unscanned':true}"), `"pending"`)
	})
	waitFor(reg.t, "the images are indexed", func() bool {
		return !strings.Contains(do(admin, "SearchPackages", "{'unlisted':true}"), `"indexing"`)
	})
	waitFor(reg.t, "the pull is counted", func() bool {
		return strings.Contains(do(admin, "DescribeImage", "{'repository':'shop/app','reference':'v1'}"), `"pulls"`)
	})
}

// setRetention adds a rule as a client does: it submits the rules that it may read, and the new one.
func (reg *tenantRegistry) setRetention(user, rule string) {
	reg.t.Helper()
	now := reg.do(user, "GetRetention", "")
	rules := strings.TrimSuffix(cmp.Or(reg.field(reg.field(now, "policy"), "rules"), "[]"), "]")
	if rules != "[" {
		rules += ","
	}
	reg.do(user, "SetRetention", fmt.Sprintf("{'revision':%s,'policy':{'rules':%s%s]}}", cmp.Or(reg.field(now, "revision"), "0"), rules, rule))
}
