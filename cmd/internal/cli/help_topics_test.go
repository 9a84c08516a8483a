package cli

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"testing"
)

// runPontoon runs pontoon and returns its output and error.
func runPontoon(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	err := run(t.Context(), args, stdio{strings.NewReader(""), &out, &out})
	return out.String(), err
}

// TestHelpMapsCommonTermsToCommands tries the terms that docker and other registries use, and common search terms.
func TestHelpMapsCommonTermsToCommands(t *testing.T) {
	help, err := runPontoon(t, "help", "topics")
	if err != nil {
		t.Fatal(err)
	}
	for word, verb := range map[string]string{"disaster-recovery": "backup save", "read-only": "status", "slow": "status", "space": "gc status", "images": "repo list", "password": "htpasswd"} {
		if !regexp.MustCompile(`(?m)^ +` + word + `\b.*` + verb).MatchString(help) {
			t.Errorf("%s does not lead to %s in\n%s", word, verb, help)
		}
		for _, args := range [][]string{{"help", word}, {word, "--help"}} {
			if out, err := runPontoon(t, args...); err != nil || !strings.Contains(out, verb) {
				t.Errorf("%v: got %v,\n%s", args, err, out)
			}
		}
		if _, err := runPontoon(t, word, "now"); exitCode(err) != exitUsage || !strings.Contains(err.Error(), verb) {
			t.Errorf("%s: got %v", word, err)
		}
	}
}

// TestHelpTopicsNameExistingCommands also checks that no search term is the name of a command.
func TestHelpTopicsNameExistingCommands(t *testing.T) {
	root := newRoot(newTestApp(io.Discard))
	named := regexp.MustCompile(`pontoon ([a-z]+)(?: ([a-z][a-z-]*))?`)
	seen := map[string]bool{}
	for _, topic := range topics {
		words := strings.Fields(topic.terms)
		for _, word := range words {
			if seen[word] {
				t.Errorf("%s is there twice", word)
			}
			seen[word] = true
			if c, _, err := root.Find([]string{word}); err != nil || c.Name() != words[0] {
				t.Errorf("%s: got %v, %v", word, c.Name(), err)
			}
		}
		for _, m := range named.FindAllStringSubmatch(topic.text, -1) {
			c, _, err := root.Find([]string{m[1]})
			if m[1] == "help" {
				if _, err := findHelp(root, []string{m[2]}); err != nil {
					t.Errorf("%s names %q", words[0], m[0])
				}
				continue
			}
			if err != nil || c == root {
				t.Errorf("%s names %q", words[0], m[0])
			}
			if m[2] == "" || !c.HasSubCommands() {
				continue
			}
			if sub, _, err := c.Find([]string{m[2]}); err != nil || sub.Name() != m[2] {
				t.Errorf("%s names %q", words[0], m[0])
			}
		}
	}
	for _, c := range root.Commands() {
		if c.Hidden || c.Name() == "help" {
			continue
		}
		if seen[c.Name()] {
			t.Errorf("%s is a verb", c.Name())
		}
	}
}

func TestHelpFindsSearchTerms(t *testing.T) {
	for term, want := range map[string]string{
		"replication": "pontoon replication create", "proxy cache": "pontoon cache create", "pull-through cache": "pontoon cache create",
		"robot account": "pontoon robot create", "robot accounts": "pontoon robot create", "vulnerability": "pontoon vulnerability [command]",
		"vulnerability scanning": "pontoon vulnerability list", "immutable": "pontoon access apply", "immutable tags": "pontoon access apply",
		"garbage collection": "pontoon gc run", "rate limit": "access.requests.perminute", "RBAC": "pontoon access apply", "SSO": "pontoon login",
		"high availability": "pontoon setup", "troubleshooting": "pontoon doctor", "disaster recovery": "pontoon backup restore",
		"tutorial": "pontoon demo", "CVE": "pontoon vulnerability list", "scan": "pontoon vulnerability list", "sign": "pontoon signature list",
		"signature": "pontoon signature [command]", "signatures": "pontoon signature [command]", "OIDC": "pontoon login", "LDAP": "pontoon user list",
		"configure ldap": "pontoon user list", "exit codes": "  72  ",
		"upgrade": "admin/upgrade.md", "API": "admin/api.md", "member": "pontoon project member add", "members": "admin/projects.md",
		"Terraform": "admin/terraform.md", "Harbor": "tutorials/migrate-harbor.md", "backup": "pontoon backup save",
		"mirror": "pontoon replication create", "proxy": "pontoon cache create", "snapshots": "pontoon backup save",
	} {
		for _, words := range [][]string{{term}, strings.Fields(strings.ToLower(term)), strings.Fields(strings.ToUpper(term))} {
			if out, err := runPontoon(t, append([]string{"help"}, words...)...); err != nil || !strings.Contains(out, want) || !strings.Contains(out, "Manual: "+manualDir) {
				t.Errorf("help %q: got %v, want %q and a page in\n%s", words, err, want, out)
			}
		}
	}
}
