package harborcompare

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbortest"
)

// providerGroups are the memberships in the LDAP directory and the OIDC provider of the recordings.
var providerGroups = map[string][]string{
	"lena": {"developers"}, "liam": {"registry-admins"}, "lucy": {"Platform Team"},
	"olga": {"developers"}, "omar": {"registry-admins"}, "oona": {"Platform Team", "/org/qa"},
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The files NAME-tokens.json summarize the access claims that the recorded Harbor's /service/token issued to each login.
func TestModelAgreesWithTheTokensOfARealHarbor(t *testing.T) {
	for name, projects := range map[string]string{
		"main": "data_science.v2 empty library proxy secure shop signed team", "ldap": "library team", "oidc": "library team",
	} {
		login := remote.Login{User: harbortest.User, Password: harbortest.Password}
		client, err := harbor.Open(t.Context(), harbor.Config{Address: harbortest.Start(t, name).URL, Login: login})
		must(t, err)
		t.Cleanup(client.Close)
		c := &comparison{Config: Config{Harbor: client, Progress: func(string, int64, int64) {}}}
		c.now = time.Date(2026, 12, 30, 0, 0, 0, 0, time.UTC)
		c.projects, err = client.Projects(t.Context())
		must(t, err)
		accounts, err := c.readHarborAccounts(t.Context())
		must(t, err)

		var tokens map[string]string
		file, err := os.ReadFile("testdata/" + name + "-tokens.json")
		must(t, err)
		must(t, json.Unmarshal(file, &tokens))
		for login, want := range tokens {
			all := publicGrants(c.projects)
			if login == "robot$system-only" { // Harbor denies it the public projects, which it can pull without logging in
				clear(all)
			}
			if got := predictToken(accounts, login, all, strings.Fields(projects)); got != want {
				t.Errorf("%s: %s: the model has %s, and Harbor issued %s", name, login, got, want)
			}
		}
	}
}

func predictToken(accounts []*account, login string, all grants, projects []string) string {
	accepted := login == "anonymous"
	for _, a := range accounts {
		isMember := a.group != nil && slices.Contains(providerGroups[login], a.group.Name)
		if (a.name == login && a.inactive == "") || isMember {
			accepted = true
			maps.Copy(all, a.grants)
		}
	}
	if !accepted {
		return "rejected"
	}
	allowed := func(action string) []string {
		return slices.DeleteFunc(slices.Clone(projects), func(p string) bool { return !all.cover(grant{action, p + "/app"}) })
	}
	return fmt.Sprintf("pull %v push %v", allowed(pull), allowed(push))
}
