package accessfile

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manual returns the pages that describe the sections of the access rules file.
func manual(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, page := range []string{"rbac.md", "immutable-tags.md", "robot-accounts.md"} {
		text, err := os.ReadFile("../../../deploy/docs/admin/" + page)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

// table returns the cells of the manual's table whose first column has this heading, without the separator row.
func table(t *testing.T, head string) (rows [][]string) {
	t.Helper()
	text := regexp.MustCompile(`(?m)^\| ` + head + ` \|.*\n(\|.*\n)+`).FindString(manual(t))
	for line := range strings.Lines(strings.NewReplacer(" ", "", "`", "").Replace(text)) {
		cells := strings.Split(line, "|")
		rows = append(rows, cells[1:len(cells)-1])
	}
	if len(rows) < 3 {
		t.Fatalf("there is no table of %s", head)
	}
	return slices.Delete(rows, 1, 2)
}

func TestManualListsRolesAndPermissions(t *testing.T) {
	var documented []policy.Role
	rows := table(t, "role")
	for _, row := range rows[1:] {
		role := policy.Role{Name: row[0]}
		for i, cell := range row {
			if cell == "yes" {
				role.Verbs = append(role.Verbs, policy.Verb(rows[0][i]))
			}
		}
		documented = append(documented, role)
	}
	if fmt.Sprint(documented) != fmt.Sprint(policy.Roles()) {
		t.Errorf("the manual has %v, the code %v", documented, policy.Roles())
	}
}

func TestManualPatternExamples(t *testing.T) {
	for _, row := range table(t, "pattern")[1:] {
		for column, want := range map[int]bool{1: true, 2: false} {
			for name := range strings.SplitSeq(row[column], ",") {
				if name != "" && policy.Covers(row[:1], name) != want {
					t.Errorf("%s matches %s: expected %t", row[0], name, want)
				}
			}
		}
	}
}

func TestManualExampleFilesApplyInOrder(t *testing.T) {
	p := policy.Initial()
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(manual(t), -1) {
		f := mustParse(t, block[1])
		next, err := policy.Compile(p).For(policy.Identity{}, nil).Apply(&metav1.ApplyPolicy{Policy: f.Policy, Sections: f.Sections})
		if err != nil {
			t.Fatal(err)
		}
		p = next
	}
	if len(p.GetRobots()) != 1 || len(p.GetRobots()[0].GetFrom()) == 0 {
		t.Errorf("they leave %v", p)
	}
}

func TestManualScannerPatternMatchesSecrets(t *testing.T) {
	pattern := strings.Trim(regexp.MustCompile("`pontoon\\(.*?`").FindString(manual(t)), "`")
	for _, subject := range []string{"user:ann", "robot:ci"} {
		if secret, _ := policy.NewSecret(subject, [32]byte{255}); regexp.MustCompile(pattern).FindString(secret) != secret {
			t.Errorf("%q does not find %s", pattern, secret)
		}
	}
}
