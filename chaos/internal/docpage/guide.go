package docpage

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// GuideDir is the directory of the documentation, relative to the module root.
const GuideDir = "deploy/docs/"

// Guide is a documentation page together with a shell in which the test follows it. The test fails unless it uses every sh
// and yaml block.
type Guide struct {
	*Page
	Shell        clienttools.Program
	Values       []string // pairs of an example text in the page and its replacement
	UnusedBlocks []string
}

// ReadGuide reads the page name+".md" in GuideDir. The values are pairs of an example text and its replacement.
func ReadGuide(t *testing.T, name string, values ...string) *Guide {
	t.Helper()
	m := &Guide{Page: Read(t, harness.RepoPath(GuideDir+name+".md")), Shell: clienttools.NewProgram(t, "bash"), Values: values}
	m.UnusedBlocks = m.blocks()
	bin := t.TempDir()
	harness.Must(t, os.Symlink(harness.Binary(t), filepath.Join(bin, "pontoon")))
	m.Export("PATH="+bin+":"+os.Getenv("PATH"), "DOCKER_CONFIG="+filepath.Join(m.Shell.Home, ".docker"), "XDG_CONFIG_HOME=")
	t.Cleanup(func() {
		if len(m.UnusedBlocks) > 0 && !t.Failed() {
			t.Errorf("the page %s has blocks that the test never used:\n%s", name, strings.Join(m.UnusedBlocks, "\n"))
		}
	})
	return m
}

// blocks returns the content of all sh and yaml blocks.
func (m *Guide) blocks() (all []string) {
	for _, block := range RunnableBlock.FindAllStringSubmatch(m.Text, -1) {
		all = append(all, block[1])
	}
	return all
}

// Export adds NAME=VALUE entries to the shell's environment.
func (m *Guide) Export(variables ...string) { m.Shell.Env = append(m.Shell.Env, variables...) }

// OnNode points the shell's pontoon commands at a node, and replaces registry.example.com with the address.
func (m *Guide) OnNode(n *harness.Node, registry string) {
	m.Export("REGISTRY_CONFIGURATION_PATH=" + n.ConfigFile)
	m.Export(n.Env...)
	m.Values = slices.Concat([]string{"registry.example.com", registry}, m.Values)
}

// Block returns the first sh or yaml block that contains the text, and marks it as used. The given replacements take
// precedence over those of the Guide.
func (m *Guide) Block(containing string, values ...string) string {
	m.T.Helper()
	for _, block := range m.blocks() {
		if strings.Contains(block, containing) {
			m.UnusedBlocks = slices.DeleteFunc(m.UnusedBlocks, func(b string) bool { return b == block })
			return strings.NewReplacer(slices.Concat(values, m.Values)...).Replace(block)
		}
	}
	m.T.Fatalf("the page has no block with %q", containing)
	return ""
}

// Save writes a file into the shell's directory and returns its path.
func (m *Guide) Save(name, content string) string {
	m.T.Helper()
	path := filepath.Join(m.Shell.Home, name)
	harness.ReplaceFile(m.T, path, content)
	return path
}

// Run runs shell lines until one fails. It returns their standard output, or an error with the end of their standard
// error.
func (m *Guide) Run(lines string) (string, error) {
	return m.Shell.Run(m.T.Context(), "-euo", "pipefail", "-c", lines)
}

// MustRun is Run for lines that must succeed and print all the words.
func (m *Guide) MustRun(lines string, words ...string) string {
	m.T.Helper()
	out, err := m.Run(lines)
	if err != nil || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(out, word) }) {
		m.T.Fatalf("%s\ngot %q, %v; want %q", lines, out, err, words)
	}
	return out
}

// ExpectSymptom checks that the error contains the symptom and that the page's table of symptoms lists it.
func (m *Guide) ExpectSymptom(err error, symptom string) {
	m.T.Helper()
	if err == nil || !strings.Contains(err.Error(), symptom) {
		m.T.Errorf("got %v, want %q", err, symptom)
	}
	if !slices.ContainsFunc(m.Table("symptom"), func(row []string) bool { return row[0] == symptom }) {
		m.T.Errorf("the page has no symptom `%s`", symptom)
	}
}
