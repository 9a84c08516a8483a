package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// harborFixture is an admin API with real logins, the OIDC issuer corp, and the robot team/ci, which has no secret.
type harborFixture struct {
	*accessFixture
	logins *auth.Authenticator
}

// labelSealer binds a value to its purpose, but does not encrypt it.
type labelSealer struct{}

func (labelSealer) Seal(purpose string, plain []byte) ([]byte, error) {
	return append([]byte(purpose), plain...), nil
}

func (labelSealer) Unseal(purpose string, sealed []byte) ([]byte, bool, error) {
	if plain, ok := bytes.CutPrefix(sealed, []byte(purpose)); ok {
		return plain, false, nil
	}
	return nil, false, errors.New("wrong purpose")
}

type realUsers struct{ *auth.Authenticator }

func (realUsers) CanDecrypt([]byte) bool { return true }

type corpIssuer struct{ auth.Issuers }

func (corpIssuer) Providers() []auth.Provider {
	return []auth.Provider{{Name: "corp", Issuer: "https://id.test", GroupPrefix: "corp-"}}
}

func newHarborFixture(t *testing.T) harborFixture {
	f := newAccessFixture(t)
	logins, err := auth.New(auth.Config{
		Mode: auth.ModeElsewhere, Realm: "test", Ledger: f.ledger, NodeID: "n1", Sealer: labelSealer{}, Keys: func() []auth.Key { return nil },
		ClientAddress: func(*http.Request) netip.Addr { return netip.Addr{} }, Elsewhere: auth.Elsewhere{Issuers: corpIssuer{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	f.serve(func(c *Config) { c.LocalUsers, c.Elsewhere = realUsers{logins}, logins })
	f.want("socket", "CreateProject", "{'project':'team'}")
	f.want("socket", "ApplyObjects", bareRobot)
	return harborFixture{f, logins}
}

const (
	bareRobot  = "{'objects':[{'name':'team/ci','robot':{'role':'viewer'}}]}"
	harborSalt = "0123456789abcdefghijABCDEFGHIJ01"
)

func harborHash(secret string) string {
	key, _ := pbkdf2.Key(sha256.New, secret, []byte(harborSalt), 4096, 16)
	return fmt.Sprintf("'hash':'%x','salt':'%s','passwordVersion':'sha256'", key, harborSalt)
}

func harborRobot(secret string) string {
	return "'kind':'robot','name':'team+ci','subject':'robot:team/ci'," + harborHash(secret)
}

func harborUser(password string) string {
	return "'kind':'password','name':'mia','subject':'user:mia','email':'mia@example.com'," + harborHash(password)
}

func harborCLISecret(secret string) string {
	return "'kind':'cli-secret','name':'oli','subject':'user:oli@corp','subiss':'42https://id.test','groups':['dev'],'secret':'" + secret + "'"
}

// harborLogins has a credential of each kind, by its login name.
var harborLogins = map[string]func(secret string) string{"robot$team+ci": harborRobot, "mia": harborUser, "oli": harborCLISecret}

// importWith imports the user zoe, and the credential unless it is empty. options must end with a comma.
func (f harborFixture) importWith(options, credential string, want ...string) {
	f.t.Helper()
	list := "{'kind':'password','name':'zoe','subject':'user:zoe'," + harborHash("zoe") + "}"
	if credential != "" {
		list += ",{" + credential + "}"
	}
	f.want("socket", "ImportCredentials", "{"+options+"'credentials':["+list+"]}", append(want, "!"+harborSalt, "!Secret1")...)
}

func (f harborFixture) imports(credential string, want ...string) {
	f.t.Helper()
	f.importWith("", credential, want...)
}

func (f harborFixture) wantLogin(name, secret, want string) {
	f.t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/v2/", nil)
	r.SetBasicAuth(name, secret)
	id, err := f.logins.Authorize(r)
	got := "accepted " + id.Subject
	if err != nil {
		got = "rejected: " + err.Error()
	}
	if !strings.Contains(got, want) {
		f.t.Errorf("login of %s with %s: got %q, want %q", name, secret, got, want)
	}
}

func (f harborFixture) commit(text string) error {
	c := &metav1.Command{}
	if err := prototext.Unmarshal([]byte(text), c); err != nil {
		f.t.Fatal(err)
	}
	_, err := f.ledger.Propose(context.Background(), c)
	return err
}

func TestAnImportFollowsHarbor(t *testing.T) {
	for login, credential := range harborLogins {
		t.Run(login, func(t *testing.T) {
			f := newHarborFixture(t)
			first, second := credential("Secret1")+",'updated':'2025-01-01T00:00:00Z'", credential("Secret2")+",'updated':'2025-02-01T00:00:00Z'"
			f.importWith("'dryRun':true,", first, "'imported'", "!'skipped'")
			f.wantLogin(login, "Secret1", "rejected")
			f.imports(first, "!'skipped'")
			f.wantLogin(login, "Secret1", "accepted")
			f.wantLogin(login, "Secret2", "rejected")
			f.imports(first, "{'unchanged':2")

			f.imports(second, "'updated'")
			f.imports(first, "failed_precondition", "allow_older")
			f.wantLogin(login, "Secret1", "rejected")
			f.importWith("'source':'another',", "", "!'revoked'")
			f.wantLogin(login, "Secret2", "accepted")

			f.imports("", "'revoked'")
			f.imports(second, "failed_precondition")
			f.wantLogin(login, "Secret2", "rejected")
			f.want("auditor", "ListImportedCredentials", "{'state':'removed'}", "'login':'"+login+"'", "!zoe")

			f.importWith("'allowOlder':true,", second, "'updated'")
			if login == "mia" {
				f.wantLogin(login, "Secret2", "is disabled")
				f.want("root", "DisableSubject", "{'subject':'user:mia','enable':true}")
			}
			f.wantLogin(login, "Secret2", "accepted")
		})
	}
}

func TestAnImportUndoesNoLocalRevocation(t *testing.T) {
	const revoke, rotate = "RevokeSecret {'subject':'robot:team/ci'};", "RotateRobot {'name':'team/ci','overlap':'0s'};"
	for name, c := range map[string]struct{ login, calls string }{
		"revoked robot":    {"robot$team+ci", revoke},
		"rotated robot":    {"robot$team+ci", rotate},
		"pruned secret":    {"robot$team+ci", strings.Repeat(rotate, 101)},
		"disabled robot":   {"robot$team+ci", "DisableSubject {'subject':'robot:team/ci'}"},
		"recreated robot":  {"robot$team+ci", "RemoveRobot {'name':'team/ci'};ApplyObjects " + bareRobot},
		"reset password":   {"mia", "ResetPassword {'name':'mia'}"},
		"changed password": {"mia", "ResetPassword {'name':'mia','password':'gravel umbrella tuesday'}"},
		"disabled user":    {"mia", "DisableSubject {'subject':'user:mia'}"},
		"deleted user":     {"mia", "Offboard {'subject':'user:mia','action':'OFFBOARD_ACTION_DELETE'}"},
		"recreated user":   {"mia", "Offboard {'subject':'user:mia','action':'OFFBOARD_ACTION_DELETE'};CreateUser {'name':'mia'}"},
		"revoked token":    {"oli", "RevokeSecret {'subject':'user:oli@corp'}"},
		"enabled again":    {"oli", "DisableSubject {'subject':'user:oli@corp'};DisableSubject {'subject':'user:oli@corp','enable':true}"},
		"deleted account":  {"oli", "Offboard {'subject':'user:oli@corp','action':'OFFBOARD_ACTION_DELETE'}"},
	} {
		t.Run(name, func(t *testing.T) {
			f, credential := newHarborFixture(t), harborLogins[c.login]
			f.imports(credential("Secret1"))
			f.wantLogin(c.login, "Secret1", "accepted")
			for call := range strings.SplitSeq(strings.TrimSuffix(c.calls, ";"), ";") {
				method, body, _ := strings.Cut(call, " ")
				f.want("socket", method, body)
			}
			f.imports(credential("Secret1"), "'kept'")
			for _, secret := range []string{"Secret1", "Secret2"} {
				f.imports(credential(secret))
				f.wantLogin(c.login, secret, "rejected")
				f.imports("")
				f.importWith("'allowOlder':true,", credential(secret))
				f.importWith("'source':'another',", credential(secret))
				f.wantLogin(c.login, secret, "rejected")
			}
		})
	}
}

func TestAnImportTakesOverNoAccount(t *testing.T) {
	f := newHarborFixture(t)
	f.want("socket", "CreateUser", "{'name':'mia'}")
	f.want("socket", "RotateRobot", "{'name':'team/ci'}")
	if err := f.commit("note_account {subject: 'user:oli@corp' account {source: 'corp' id: 'https://id.test#other'}}"); err != nil {
		t.Fatal(err)
	}
	for login, credential := range harborLogins {
		f.imports(credential("Secret1"), "'skipped'", "never takes over", "!'revoked'")
		f.wantLogin(login, "Secret1", "rejected")
	}
}

func TestANameThatHarborReusedInheritsNothing(t *testing.T) {
	f := newHarborFixture(t)
	f.imports(harborUser("Secret1") + ",'id':7")
	f.imports(harborUser("Secret2")+",'id':8", "'revoked'", "reused")
	f.imports(harborUser("Secret2")+",'id':8", "'skipped'")
	f.want("root", "DisableSubject", "{'subject':'user:mia','enable':true}")
	f.wantLogin("mia", "Secret1", "rejected")
	f.wantLogin("mia", "Secret2", "rejected")
}

func TestAnImportedRobotKeepsItsPrefixExpiryAndState(t *testing.T) {
	f, robot := newHarborFixture(t), harborRobot("Secret1")
	f.importWith("'robotPrefix':'bot_',", robot)
	f.wantLogin("bot_team+ci", "Secret1", "accepted robot:team/ci")
	f.imports(robot + ",'expires':'1970-01-01T00:00:00Z'")
	f.wantLogin("robot$team+ci", "Secret1", "expired")
	f.imports(robot+",'expires':'9999-01-01T00:00:00Z'", "expiry has changed")
	f.wantLogin("robot$team+ci", "Secret1", "accepted")
	f.wantLogin("bot_team+ci", "Secret1", "rejected")

	f.imports(robot + ",'disabled':true")
	f.imports(robot, "never enables")
	f.want("socket", "ApplyObjects", bareRobot)
	f.wantLogin("robot$team+ci", "Secret1", "is disabled")
	f.want("root", "DisableSubject", "{'subject':'robot:team/ci','enable':true}")

	f.want("root", "RotateRobot", "{'name':'team/ci','overlap':'3600s'}")
	f.imports(robot, "'kept'")
	f.want("root", "ListImportedCredentials", "{'search':'team+'}", "'expires'")
	f.wantLogin("robot$team+ci", "Secret1", "accepted")
	f.imports(harborRobot("Secret2"), "'revoked'")
	f.wantLogin("robot$team+ci", "Secret1", "was revoked")
}

func TestACLISecretIsBoundToItsIssuerAndSubject(t *testing.T) {
	f := newHarborFixture(t)
	f.want("root", "ApplyObjects", "{'objects':[{'name':'devs','accessRule':{'who':['group:corp-dev'],'role':'viewer','repositories':['**']}}]}")
	f.imports(harborCLISecret(""), "key file")
	f.imports(strings.Replace(harborCLISecret("Secret1"), "id.test", "other.test", 1), "no issuer")
	f.imports(harborCLISecret("Secret1"))
	f.want("root", "ListUsers", "{'name':'oli@corp'}", "'corp-dev'")
	f.want("root", "ListTokens", "{'user':'oli@corp'}", "'expires'")
	f.imports(harborCLISecret(""), "'unchanged':2", "stay valid")
	f.wantLogin("oli", "Secret1", "accepted user:oli@corp")

	if f.commit("note_account {subject: 'user:oli@corp' account {source: 'corp' id: 'https://id.test#43'}}") == nil {
		t.Error("another person got the name")
	}
	if err := f.commit("envelope {actor {name: 'user:oliver@corp'}} note_account {subject: 'user:oliver@corp' account {source: 'corp' id: 'https://id.test#42'}}"); err != nil {
		t.Fatal(err)
	}
	f.wantLogin("oli", "Secret1", "accepted user:oliver@corp")
	f.imports(harborCLISecret("Secret2"), "'updated'")
	f.wantLogin("oli", "Secret2", "accepted user:oliver@corp")
	f.want("root", "ListUsers", "{'name':'oliver@corp'}", "!'corp-dev'")
}

func TestBadCredentialsAreReportedWithoutTheirSecrets(t *testing.T) {
	f, robot := newHarborFixture(t), harborRobot("Secret1")
	f.want("socket", "ImportCredentials", "{}", "invalid_argument")
	f.imports(robot+"},{"+robot, "invalid_argument", "twice")
	f.imports("'kind':'Secret1'", "invalid_argument")
	f.importWith("'cliSecretLifetime':'0s',", robot, "invalid_argument")
	f.imports(strings.Replace(robot, "team/ci", "team/absent", 1), "'skipped'", "does not exist")
	f.imports(strings.Replace(robot, "robot:team/ci", "user:root", 1), "'skipped'", "expected robot:NAME")
	f.imports(strings.Replace(harborUser("Secret1"), "mia@", "not an address", 1), "'imported'")
	f.imports(robot)
	f.imports(strings.Replace(robot, "'hash':'", "'hash':'Secret1", 1), "32 hex digits", "'revoked'")
	f.wantLogin("robot$team+ci", "Secret1", "rejected")
}

func TestManyCredentialsAreImportedAndListedInParts(t *testing.T) {
	f, hash := newHarborFixture(t), harborHash("Secret1")
	var users []string
	for i := range 2 * credentialsPerCommand {
		users = append(users, fmt.Sprintf("'kind':'password','name':'u%03d','subject':'user:u%03[1]d',%s", i, hash))
	}
	f.imports(strings.Join(users, "},{"), "!'warnings'")
	f.want("root", "ListImportedCredentials", "{'pageSize':399}", "'unused':401", "'nextPageToken':'user:u398'", "!"+harborSalt)
	f.want("root", "ListImportedCredentials", "{'pageSize':2,'pageToken':'user:u398'}", "u399", "zoe", "!u398", "!nextPageToken")
}

func TestADumpFromBeforeADeletionRevivesNoOtherSecret(t *testing.T) {
	for login, credential := range harborLogins {
		f := newHarborFixture(t)
		f.imports(credential("Secret1") + ",'id':7,'updated':'2025-01-01T00:00:00Z'")
		f.imports("", "'revoked'")
		f.imports(credential("Secret2")+",'id':7,'updated':'2025-02-01T00:00:00Z'", "'skipped'", "older")
		f.wantLogin(login, "Secret2", "rejected")
		if login != "mia" { // Harbor has created the account again
			f.imports(credential("Secret3") + ",'id':8,'updated':'2025-03-01T00:00:00Z'")
			f.wantLogin(login, "Secret3", "accepted")
		}
	}
}

func TestAnImportNamesTheAccountsThatBecomeAdmins(t *testing.T) {
	f := newHarborFixture(t)
	f.want("root", "ApplyObjects", "{'objects':[{'name':'ops','accessRule':{'who':['user:mia'],'role':'admin','repositories':['**']}}]}")
	f.importWith("'dryRun':true,", harborUser("Secret1"), "same in Harbor: user:mia'")
}

func TestARepeatedImportUpdatesTheGroupsOfACLISecret(t *testing.T) {
	f := newHarborFixture(t)
	f.want("root", "ApplyObjects",
		"{'objects':[{'name':'all','accessRule':{'who':['group:corp-dev','group:corp-ops'],'role':'viewer','repositories':['**']}}]}")
	f.imports(harborCLISecret("Secret1"))
	moved := strings.Replace(harborCLISecret("Secret1"), "'dev'", "'ops'", 1)
	f.importWith("'dryRun':true,", moved, "groups have changed")
	f.imports(moved, "groups have changed")
	f.want("root", "ListUsers", "{'name':'oli@corp'}", "'corp-ops'", "!'corp-dev'")
	f.imports(harborCLISecret("Secret2"), "secret has changed; the groups")
	f.want("root", "ListUsers", "{'name':'oli@corp'}", "!'corp-ops'", "'corp-dev'")
}

func TestARepeatedImportRenewsACLISecret(t *testing.T) {
	f, secret := newHarborFixture(t), harborCLISecret("Secret1")
	f.importWith("'cliSecretLifetime':'3600s',", secret, "CLI secrets expire")
	f.imports(secret, "expiry has changed")
	f.imports(secret, "'unchanged':2", "CLI secrets expire", "work even if their users have left")
	f.wantLogin("oli", "Secret1", "accepted")
}

func TestTheCLISecretOfAnIdleUserExpiresUnlessItIsInUse(t *testing.T) {
	f := newHarborFixture(t)
	f.imports(harborCLISecret("Secret1"))
	var id string
	err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		id = v.Access().CredentialSecret(v.Access().Credential("user:oli@corp")).ID
		return nil
	})
	if err := cmp.Or(err, f.commit("note_uses {secrets {subject: 'user:oli@corp' id: '"+id+"'}}")); err != nil {
		t.Fatal(err)
	}
	f.imports(harborCLISecret("")+",'idleSince':'1990-01-01T00:00:00Z'", "'unchanged':2", "stay valid")
	f.wantLogin("oli", "Secret1", "accepted")

	idle := harborCLISecret("") + ",'idleSince':'2200-01-01T00:00:00Z'"
	f.imports(idle, "expiry has changed", "expire now", "!stay valid")
	f.wantLogin("oli", "Secret1", "expired")
	f.imports(idle, "'unchanged':2", "!stay valid")

	f.imports(harborCLISecret("Secret1"), "expiry has changed")
	f.wantLogin("oli", "Secret1", "accepted")
}

func TestAnImportOnlyRemovesGroupsOfAnEarlierLogin(t *testing.T) {
	for issued, c := range map[string]struct{ first, second, warning string }{
		"1990-01-01T00:00:00Z": {"'corp-ops'", "!'corp-dev'", "same in Harbor: user:oli@corp"},
		"2200-01-01T00:00:00Z": {"!'corp-dev'", "!'corp-ops'", "!same in Harbor"},
	} {
		f := newHarborFixture(t)
		f.want("root", "ApplyObjects", "{'objects':[{'name':'ops','accessRule':{'who':['group:corp-ops'],'role':'admin','repositories':['**']}},"+
			"{'name':'devs','accessRule':{'who':['group:corp-dev'],'role':'viewer','repositories':['**']}}]}")
		const login = "envelope {actor {name: 'user:oli@corp'}} " +
			"note_account {subject: 'user:oli@corp' account {source: 'corp' id: 'https://id.test#42' groups: 'corp-ops'}}"
		if err := f.commit(login); err != nil {
			t.Fatal(err)
		}
		f.imports(harborCLISecret("Secret1")+",'groupsIssued':'"+issued+"'", "'outcome':'imported'", "!'updated'", c.warning)
		f.want("root", "ListUsers", "{'name':'oli@corp'}", c.first, c.second)
	}
}

func TestAnImportDoesNotEndASuspension(t *testing.T) {
	f := newHarborFixture(t)
	f.imports(harborCLISecret("Secret1"))
	var suspended *metav1.Account
	err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		suspended = v.Access().Account("user:oli@corp")
		return nil
	})
	command := fmt.Sprintf("note_account {subject: 'user:oli@corp' seen: %d account {source: 'corp' id: 'https://id.test#42' absent: true}}",
		suspended.GetChanged().GetIndex())
	if err := cmp.Or(err, f.commit(command)); err != nil {
		t.Fatal(err)
	}
	f.imports(harborCLISecret("Secret1"), "!the groups have changed")
}
