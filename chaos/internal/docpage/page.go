package docpage

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	// ShellBlock matches an sh code block.
	ShellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	// YAMLBlock matches a yaml code block.
	YAMLBlock = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$")
)

// RunnableBlock matches an sh or yaml code block.
var RunnableBlock = regexp.MustCompile("(?ms)^```(?:sh|yaml)\n(.*?)^```$")

// InlineCode matches inline code.
var InlineCode = regexp.MustCompile("`([^`\n]+)`")

// SecretsPage is the path of the page about TLS and secrets.
var SecretsPage = harness.RepoPath("deploy/docs/admin/tls-and-secrets.md")

// Page is a Markdown page whose commands a test runs.
type Page struct {
	T        *testing.T
	Text     string
	Commands []string       // the lines of the page's sh blocks
	Unused   map[int]string // the commands that the test has not requested, by number
}

// Read reads the page, or any other text file, at the path.
func Read(t *testing.T, path string) *Page {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p := &Page{T: t, Text: string(text), Unused: map[int]string{}}
	for _, block := range ShellBlock.FindAllStringSubmatch(p.Text, -1) {
		for line := range strings.SplitSeq(strings.TrimSpace(block[1]), "\n") {
			p.Commands = append(p.Commands, line)
			p.Unused[len(p.Commands)] = line
		}
	}
	return p
}

// Command returns a line of the page's sh blocks, counted from 1, and marks it as used. The values are pairs of a
// placeholder and its replacement.
func (p *Page) Command(number int, values ...string) string {
	p.T.Helper()
	if number > len(p.Commands) {
		p.T.Fatalf("the page has no command %d", number)
	}
	delete(p.Unused, number)
	return strings.NewReplacer(values...).Replace(p.Commands[number-1])
}

// Code returns the first inline code that starts with the prefix, with replacements as in Command.
func (p *Page) Code(prefix string, values ...string) string {
	p.T.Helper()
	for _, code := range InlineCode.FindAllStringSubmatch(p.Text, -1) {
		if strings.HasPrefix(code[1], prefix) {
			return strings.NewReplacer(values...).Replace(code[1])
		}
	}
	p.T.Fatalf("the page has no `%s`", prefix)
	return ""
}

// Table returns the rows of the table whose first column has the heading. A cell that contains code is reduced to that
// code.
func (p *Page) Table(heading string) (rows [][]string) {
	p.T.Helper()
	_, text, ok := strings.Cut(p.Text, "\n| "+heading+" |")
	if !ok {
		p.T.Fatalf("the page has no table of %q", heading)
	}
	text, _, _ = strings.Cut(strings.TrimSpace(text), "\n\n")
	for _, line := range strings.Split(text, "\n")[2:] {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		for i, cell := range cells {
			if code := InlineCode.FindStringSubmatch(cell); code != nil {
				cells[i] = code[1]
			}
		}
		rows = append(rows, cells)
	}
	return rows
}

// NotRun logs why this machine cannot test the page, and marks all commands as used.
func (p *Page) NotRun(reason any) {
	p.T.Log("NOT RUN:", reason)
	clear(p.Unused)
}

// BlockUnder returns the first sh block under a heading of the page at the path.
func BlockUnder(t *testing.T, page, heading string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	_, block, _ := strings.Cut(section, "```sh\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return strings.TrimSpace(strings.ReplaceAll(block, "\\\n", ""))
}
