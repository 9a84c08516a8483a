package chaos

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const manualPages = "../deploy/docs/"

var runnableBlock = regexp.MustCompile("(?ms)^```(?:sh|yaml)\n(.*?)^```$")

// isLoginPage reports whether a page, given by its path from the root of the tree, describes a login method.
func isLoginPage(page string) bool {
	return filepath.Dir(page) == "deploy/docs/admin/auth" && filepath.Base(page) != "README.md"
}

// manual is a page of deploy/docs, and a shell with a home of its own in which its reader types. The test fails unless it has
// asked for every sh and yaml block.
type manual struct {
	*taskPage
	shell  program
	values []string // what the test has in place of the page's examples: word, value, word, value
	unused []string
}

func readManual(t *testing.T, name string, values ...string) *manual {
	t.Helper()
	m := &manual{taskPage: readPage(t, manualPages+name+".md"), shell: newProgram(t, "bash"), values: values}
	m.unused = m.blocks()
	bin := t.TempDir()
	must(t, os.Symlink(pontoon(t), filepath.Join(bin, "pontoon")))
	m.export("PATH="+bin+":"+os.Getenv("PATH"), "DOCKER_CONFIG="+filepath.Join(m.shell.home, ".docker"), "XDG_CONFIG_HOME=")
	t.Cleanup(func() {
		if len(m.unused) > 0 && !t.Failed() {
			t.Errorf("the page %s has blocks that the test never used:\n%s", name, strings.Join(m.unused, "\n"))
		}
	})
	return m
}

func (m *manual) blocks() (all []string) {
	for _, block := range runnableBlock.FindAllStringSubmatch(m.text, -1) {
		all = append(all, block[1])
	}
	return all
}

// export adds NAME=VALUE to the shell's environment.
func (m *manual) export(variables ...string) { m.shell.env = append(m.shell.env, variables...) }

// on puts the shell on a node, and lets registry.example.com stand for an address.
func (m *manual) on(n *node, registry string) {
	m.export("REGISTRY_CONFIGURATION_PATH=" + n.config)
	m.export(n.env...)
	m.values = slices.Concat([]string{"registry.example.com", registry}, m.values)
}

// block is the first sh or yaml block that has these words, with these values and then the manual's put in.
func (m *manual) block(having string, values ...string) string {
	m.t.Helper()
	for _, block := range m.blocks() {
		if strings.Contains(block, having) {
			m.unused = slices.DeleteFunc(m.unused, func(b string) bool { return b == block })
			return strings.NewReplacer(slices.Concat(values, m.values)...).Replace(block)
		}
	}
	m.t.Fatalf("the page has no block with %q", having)
	return ""
}

// save writes a file where the shell is, and returns its path.
func (m *manual) save(name, content string) string {
	m.t.Helper()
	path := filepath.Join(m.shell.home, name)
	replaceFile(m.t, path, content)
	return path
}

// try types lines until one fails. It returns their standard output, or the end of their complaints.
func (m *manual) try(lines string) (string, error) {
	return m.shell.run(m.t.Context(), "-euo", "pipefail", "-c", lines)
}

// must is try for what must succeed, and print these words.
func (m *manual) must(lines string, words ...string) string {
	m.t.Helper()
	out, err := m.try(lines)
	if err != nil || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(out, word) }) {
		m.t.Fatalf("%s\ngot %q, %v; want %q", lines, out, err, words)
	}
	return out
}

// explains demands a failure with words that the table of symptoms has as the first code of a row.
func (m *manual) explains(err error, symptom string) {
	m.t.Helper()
	if err == nil || !strings.Contains(err.Error(), symptom) {
		m.t.Errorf("got %v, want %q", err, symptom)
	}
	if !slices.ContainsFunc(m.table("symptom"), func(row []string) bool { return row[0] == symptom }) {
		m.t.Errorf("the page has no symptom `%s`", symptom)
	}
}

// TestThePagesAboutLoginsAreExecuted: some test reads each.
func TestThePagesAboutLoginsAreExecuted(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*_test.go")
	must(t, err)
	var tests strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		tests.Write(text)
	}
	for page := range pages(t) {
		name := strings.TrimPrefix("../"+strings.TrimSuffix(page, ".md"), manualPages)
		if isLoginPage(page) && !strings.Contains(tests.String(), `readManual(t, "`+name+`"`) {
			t.Errorf("no test executes %s", page)
		}
	}
}
