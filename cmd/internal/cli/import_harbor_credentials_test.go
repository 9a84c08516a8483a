package cli

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func (r *cutOverRig) wantLogin(user, password string, status int) {
	r.Helper()
	if got := ping(r.T, http.DefaultClient, r.node.url(r.T), user, password); got != status {
		r.Errorf("login of %s: got %d, want %d", user, got, status)
	}
}

func TestHarborCredentialsFromADump(t *testing.T) {
	const command, secret = "import harbor credentials - --key-file " + harborKeyFile, "f1gYDMbiNW4hcA8Wp3vcWrNV6cqSM3Te"
	r := newCutOverRig(t, "main")
	dump, later := r.dump("main"), r.dump("main-later")
	r.expect(dump, command+" --dry-run", exitFailure, "robot:team/ci does not exist")
	r.applyAccess()
	r.expect(dump, command+" --dry-run --robot-prefix ci-", exitOK, `(?s)ci-team\+ci.*35 imported.*nothing was changed`)
	r.expect("", "import harbor logins", exitOK, "no imported credentials")
	r.expect(dump, command+" -o json", exitOK, `"upstream",\s+"subject":\s+"",\s+"outcome":\s+"imported"`)
	r.wantLogin("robot$team+ci", secret, http.StatusOK)
	r.wantLogin("dave@example.com", "Dave-Passw0rd", http.StatusOK)
	r.expect("", "import harbor logins --state expired", exitOK, `robot\$team\+expired +robot +robot:team/expired +\w+ +expired`)

	// A file without the password keeps it, and the next import keeps the file's other settings.
	file := "remotes: [{name: upstream, user: mirror, shared: true, url: '" + r.harbor.URL + "'}]\n"
	r.expect(file, "apply -f - --source harbor-settings --yes", exitOK, "")

	must(t, os.WriteFile(filepath.Join(r.dir, "wrong"), []byte("0123456789abcdef"), 0o600))
	r.expect(later, "import harbor credentials - --key-file DIR/wrong", exitUsage, "wrong key")
	r.expect(later[:strings.Index(later, "16\tk8s")], command, exitUsage, "truncated")
	r.expect(dump, command, exitOK, "^0 imported, 0 updated, 0 revoked, 0 kept, 0 skipped, 35 unchanged")

	r.expect(later, command, exitOK, `revoked +robot +bot_team\+chosen`)
	r.wantLogin("bot_team+ci", "Rotated123", http.StatusOK)
	r.wantLogin("bot_team+ci", secret, http.StatusUnauthorized)
	r.wantLogin("dave", "Dave-Passw0rd", http.StatusUnauthorized)
	r.expect(dump, command, exitConflict, "--allow-older")

	r.do("audit -o json", "import harbor logins -o json")
	printed := r.output + r.node.out.String() + r.node.err.String()
	for _, value := range append(regexp.MustCompile(`\b\w{32}\b`).FindAllString(dump+later, -1), secret, "Passw0rd") {
		if strings.Contains(printed, value) {
			t.Errorf("the output or the log contains %s", value)
		}
	}
}
