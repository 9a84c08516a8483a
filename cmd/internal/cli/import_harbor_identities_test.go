package cli

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// restart restarts the node with identity providers.
func (r *cutOverRig) restart(providers string, args ...any) {
	must(r, r.node.shutDown(r.T))
	r.start(fmt.Sprintf(providers, args...))
}

// recordedDirectory returns the entries that the Harbor of the recording v2.7 used. The user gus and the group Gone were deleted, and
// Harbor's filter excludes ivan.
func recordedDirectory() string {
	var ldif strings.Builder
	for _, branch := range []string{"payments", "external"} {
		fmt.Fprintf(&ldif, "dn: ou=%s,%s\nobjectClass: organizationalUnit\n\n", branch, slapd.Groups)
	}
	memberOf := map[string][]string{"fay": nil}
	for group, names := range map[string]string{
		"Shop-Team": "ann", "Developers,ou=payments": "ben", "Developers,ou=external": "carl", "Admins": "dora", "Readers": "ben emil ivan",
	} {
		var members []string
		for name := range strings.FieldsSeq(names) {
			members = append(members, "uid="+name)
			memberOf[name] = append(memberOf[name], "memberOf: cn="+group+","+slapd.Groups)
		}
		ldif.WriteString(slapd.Group(group, members...))
	}
	for name, lines := range memberOf {
		id := fmt.Sprintf("entryUUID: 00000000-0000-4000-8000-%012x", name[0]) // stays the same when the server is refilled
		ldif.WriteString(slapd.Person(name, append(lines, id)...))
	}
	return ldif.String()
}

func TestHarborsLDAPAccountsAreResolvedInTheDirectory(t *testing.T) {
	const (
		provider = `ldap: {url: ["ldap://%s"], plain: true, binddn: %q, password: %q, users: {base: %q}, groups: {base: %q, %s}}`
		payments = "cn=developers,ou=payments," + slapd.Groups
		access   = "--only access --exclude-account admin --exclude-account robot$deploy --exclude-account robot$shop+ci " +
			"--exclude-account robot$inventory"
	)
	r := newCutOverRig(t, "v2.7")
	directory := slapd.Start(t, recordedDirectory(), "moduleload memberof")
	useGroups := func(settings string) {
		r.restart(provider, directory.Addr, slapd.Service, slapd.ServicePassword, slapd.People, slapd.Groups, settings)
	}
	importAccess := func(report string) {
		t.Helper()
		r.expect("", "import harbor HARBOR --dir DIR", exitOK, report)
		r.do("apply -f DIR/access --source harbor-access --prune --yes --force") // the admins' group changes its name
	}
	useGroups("prefix: corp-")
	importAccess(`(?s)cn=shop-team,\S+ is group:corp-Shop-Team.*` + payments + ` has the same name as cn=Developers,ou=external.*user gus`)
	for _, name := range []string{"ann", "ben", "carl", "dora"} {
		r.wantLogin(name, name+"-password", http.StatusOK)
	}
	r.wantAccess("user:ann shop/a pull push", "user:ann payments/a", "user:ben shop/a pull", "user:ben payments/a", "user:carl payments/a",
		"user:dora payments/a pull push delete administer", "user:gus shop/a")
	r.wantNew(access,
		"permission-missing group:corp-Developers: pull payments/** / -",
		"permission-missing group:corp-Developers: push payments/** / -",
		"permission-missing user:ben: pull payments/** / -",
		"permission-missing user:ben: push payments/** / -",
		"login-extra user:ivan: not found with Harbor's LDAP settings / can log in",
		"unverified group:cn=gone,…: - / Harbor cannot look up the group…")

	// The comparison finds the merged groups without help from the import.
	r.do("project member add payments group:corp-Developers --role developer")
	r.wantNew(access,
		"permission-extra group:corp-Developers: - / pull payments/**",
		"permission-extra group:corp-Developers: - / push payments/**",
		"permission-extra user:carl: - / pull payments/**",
		"permission-extra user:carl: - / push payments/**")
	r.do("project member remove payments group:corp-Developers")

	useGroups(`filter: "(!(ou:dn:=external))"`)
	importAccess(payments + " is group:Developers")
	const compare = "import harbor compare HARBOR --exclude-account ivan " + access
	r.expect("", compare, exitFailure, "0 differences, 1 not verified")
	r.expect("", compare+" --exclude-account cn=gone,"+slapd.Groups, exitOK, "0 differences, 0 not verified")

	// Harbor reads a user's memberOf, and Pontoon a group's members.
	directory.Serve(strings.Replace(recordedDirectory(), "member: uid=emil,"+slapd.People+"\n", "", 1))
	r.wantNew(access, "permission-missing user:emil: pull shop/** / -")

	directory.Serve(strings.Replace(recordedDirectory(), "member: uid=ann,", "member: cn=Temps,"+slapd.Groups+"\nmember: uid=ann,", 1) +
		slapd.Group("Temps", "uid=temp"))
	r.wantNew(access)
	useGroups(`filter: "(!(ou:dn:=external))", nested: walk`)
	importAccess(`group:Shop-Team\) contains cn=Temps`)
	r.wantNew(access, "unverified group:Shop-Team: - / …members of cn=Temps…")

	directory.Kill()
	r.expect("", "import harbor HARBOR --dir DIR", exitUnavailable, "unavailable")
	r.apply("access", "nothing to change")
}

func TestHarborsLDAPGroupsKeepTheirRolesWithoutASuitableNode(t *testing.T) {
	r := newCutOverRig(t, "ldap")
	released := httptest.NewServer(http.NotFoundHandler())
	defer released.Close()
	for flags, reason := range map[string]string{
		"":                           "auth.ldap is not configured",
		"--socket DIR/missing":       "no node runs here",
		"--registry " + released.URL: "cannot be looked up",
	} {
		r.output = ""
		r.expect("", "import harbor HARBOR --dir DIR/files "+flags, exitOK, "(?s)LDAP groups are unverified.*"+reason)
		if !regexp.MustCompile("warning: .*LDAP groups are unverified.*\n.*" + reason).MatchString(r.output) {
			t.Errorf("%s: got no warning in\n%s", flags, r.output)
		}
		file, err := os.ReadFile(r.dir + "/files/access/projects/team.yml")
		if err != nil || !strings.Contains(string(file), "group:developers") {
			t.Errorf("%s: got %s, %v", flags, file, err)
		}
	}
}

func TestHarborComparisonOfAnOlderVersion(t *testing.T) {
	r := newCutOverRig(t, "v2.7")
	r.applyAccess()
	r.expect("", "import harbor compare HARBOR --only images", exitFailure, "charts-missing +shop +1 chart in ChartMuseum")
	r.do("project member add shop robot:inventory --role viewer")
	r.expect("", "import harbor compare HARBOR --only access", exitFailure, `permission-extra +robot:inventory \S+ +- +pull shop`)
	r.harbor.Set("/systeminfo", "{}")
	r.expect("", "import harbor compare HARBOR --only access", exitFailure, "unverified +robot:inventory .*version")
}

func TestHarborComparisonLogsInToTheRemotes(t *testing.T) {
	r := newCutOverRig(t, "main")
	r.harbor.Others.HandleFunc("GET /v2/", func(w http.ResponseWriter, req *http.Request) {
		if _, password, _ := req.BasicAuth(); password != "Upstream-Passw0rd" {
			w.Header().Set("Www-Authenticate", `Basic realm="upstream"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	r.applyAccess()
	r.do("remote create anonymous HARBOR")
	const dr = "dr-site-eu--42cddd618d608ae5"
	r.wantNew("--only remotes", "remote-missing "+dr+": healthy / -", "remote-missing upstream: healthy / -", "remote-failing anonymous: …")
	r.importSecrets(r.recordedDump())
	r.wantNew("--only remotes", "remote-failing "+dr+": healthy / …are wrong…")
	r.expect("", "import harbor compare HARBOR --only remotes --exclude-remote anonymous --exclude-remote "+dr, exitOK,
		"^compared 1 remote: 0 differences, 0 not verified")

	const registries = "/registries?sort=id&" + harborFirstPage
	r.harbor.Edit(registries, `"credential":\{\}`, `"credential":{"access_key":"puller"}`)
	r.wantNew("--only remotes", "remote-different anonymous: … with a login / … without a login")
	r.harbor.Edit(registries, `("type":"docker-registry".*?"url":")[^"]*`, "${1}https://moved.test/")
	r.wantNew("--only remotes", "remote-different upstream: https://moved.test with a login / http://… with a login")
}

// oidcRig has a node that trusts the OIDC issuer of the recording oidc.
type oidcRig struct {
	*cutOverRig
	signer jose.Signer
}

const importOIDCSecrets = "import harbor credentials - --key-file " + harborKeyFile + " --cli-secret-max-idle "

// The issuer follows OpenID Connect Discovery 1.0, section 4.
func newOIDCRig(t *testing.T) oidcRig {
	r := oidcRig{cutOverRig: newCutOverRig(t, "oidc")}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	r.signer, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil)
	must(t, err)
	r.harbor.Others.HandleFunc("GET /oidc/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer": "%s/oidc", "jwks_uri": "%[1]s/oidc/keys"}`, r.harbor.URL)
	})
	r.harbor.Others.HandleFunc("GET /oidc/keys", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k", Use: "sig"}}})
	})
	r.restart(`oidc: [{name: corp, issuer: "%s/oidc", audience: registry, people: {allow: {sub: "*"}, groupprefix: corp-}}]`, r.harbor.URL)
	return r
}

func (r oidcRig) signIn(sub, email string, status int) {
	r.Helper()
	now := time.Now().Unix()
	token, err := jwt.Signed(r.signer).Claims(map[string]any{
		"iss": r.harbor.URL + "/oidc", "aud": "registry", "iat": now, "exp": now + 600, "jti": rand.Text(),
		"sub": sub, "email": email, "email_verified": true,
	}).Serialize()
	must(r, err)
	res, err := http.PostForm(r.node.url(r.T)+"/auth/login", url.Values{"id_token": {token}})
	must(r, err)
	defer res.Body.Close()
	if res.StatusCode != status {
		r.Errorf("login of %s as %s: got %d, want %d", sub, email, res.StatusCode, status)
	}
}

func TestCLISecretOfAnIdleHarborUserIsSkipped(t *testing.T) {
	const secret, skipped = "Chosen-Cli-Secret1oona", `skipped +cli-secret +oona .*idle since .*--cli-secret-max-idle`
	r := newOIDCRig(t)
	r.applyAccess()
	r.expect(r.dump("oidc"), importOIDCSecrets+"1s", exitFailure, "(?s)"+skipped+".*2 imported.* 4 skipped")
	r.wantLogin("oona", secret, http.StatusUnauthorized)

	r.expect(r.dump("oidc"), importOIDCSecrets+"36500d", exitOK, "4 imported")
	r.wantLogin("oona", secret, http.StatusOK)
	r.signIn("newcomer", "omar@example.com", http.StatusUnauthorized)

	const compare = "import harbor compare HARBOR --only access"
	r.expect("", compare, exitFailure, "unverified +user:oona@.*the CLI secret works even if the user has left")
	if out, _ := r.pipe("", compare+" --exclude-account oidc_auth"); strings.Contains(out, "has left") {
		t.Errorf("got %s", out)
	}

	r.expect(r.dump("oidc"), importOIDCSecrets+"1ns", exitFailure, "4 updated, 0 revoked")
	r.wantLogin("oona", secret, http.StatusUnauthorized)
}

func TestHarborsOIDCUsersAreFoundBySubject(t *testing.T) {
	r := newOIDCRig(t)
	r.signIn("sub-olga", "olga.new@example.com", http.StatusOK)
	r.signIn("newcomer", "otto@example.com", http.StatusOK)
	r.applyAccess()
	r.wantAccess("user:olga.new@example.com library/a pull push delete administer", "user:otto@example.com team/a")
	files, err := os.ReadFile(r.dir + "/files/access/projects/team.yml")
	if err != nil || !strings.Contains(string(files), "group:corp-developers") {
		t.Errorf("got %s, %v", files, err)
	}
	r.expect("", "import harbor compare HARBOR --only access", exitFailure,
		`(?s)otto@example.com belongs to another user.*unverified +group:corp-developers.*unverified +user:oona@.*7 not verified`)
}
